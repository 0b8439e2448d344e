// Says how well-known programs download, copy and run files. No such list is complete.
import { posix } from 'node:path';
import { INTERPRETER, SHELL, STARTS_NOTHING } from './shell-programs.ts';
import { anyOf } from './special-variables.ts';

/** A program's name, and its arguments. NUL stands for a part that is known only on the machine. */
export type Call = readonly [program: string, ...operands: string[]];

export const isOption = (text: string): boolean => /^-./.test(text);

/** Gives the values of an option, as in `-o a`, `-oa`, `-fsSLo a` and `--output=a`. */
function valuesOf(operands: readonly string[], letter: string, long: string): string[] {
  const option = new RegExp(`^(?:-[a-zA-Z]*?${letter}|--(?:${long})(?:=|$))(.*)`, 's');
  return operands.flatMap((text, at) => {
    const value = option.exec(text)?.[1];
    return value === undefined ? [] : [value || (operands[at + 1] ?? '')];
  });
}

/** Gives the operands that are neither options nor the values of those options that `takesValue` matches. */
const plain = (operands: readonly string[], takesValue = /^$/): string[] =>
  operands.filter((text, at) => !isOption(text) && !(at > 0 && takesValue.test(operands[at - 1] ?? '')));

/** With such an argument, nothing comes from another machine. */
const NO_DOWNLOAD = /^(--spider|--unix-socket|(\w+:\/\/)?(localhost|127\.0\.0\.1|\[::1\])(:[\w\0]+)?(\/|$))/;
const GIT_VALUE = /^(-[Ccboj]|--(branch|depth|origin|config|filter|jobs))$/;

const REMOTE = /^(?!file:)([a-z][\w+]*:\/\/|[\w@.-]+:|\0\w*\0\.?$)/;

/** The clients of storage services all take a verb such as `cp`, then a remote source, and the target last. */
function remoteCopiesOf([program, ...operands]: Call): string[] | null {
  const words = [program, ...plain(operands)];
  const verb = words.findIndex((word) => /^(s?cp|copy(to|url)?|r?sync|get|download)$/.test(word));
  if (verb === -1 || program === 'cp' || program === 'docker') return null;
  const [source = '', target = '.'] = words.slice(verb + 1);
  return REMOTE.test(source) && !REMOTE.test(target) ? copiesOf(['cp', source, target]) : null;
}

/** True if a call moves to the newest commit of a branch, whichever commit another line of the script checks out. */
export function followsBranch([program, ...operands]: Call): boolean {
  const [verb] = plain(operands, GIT_VALUE);
  return program === 'git' && (verb === 'pull' || (verb === 'submodule' && operands.includes('--remote')));
}

/** These programs write what they read only to their output. */
const FILTER = anyOf(
  '[jy]q e?grep sed awk cut head tail tr wc sort uniq cat zcat base64 gunzip gzip xz lz4 zstd read curl logger \\w+sum',
);

/** True if a call may save its input, and `copiesOf` does not know where. */
export const maySaveInput = (call: Call): boolean =>
  call[0] !== '' && !FILTER.test(call[0]) && !INTERPRETER.test(call[0]) && copiesOf(call).length === 0;

/** Any program may start a downloader, as in `retry curl https://…`. */
export function downloaderIn(call: Call): Call {
  const at = call.findIndex((word) => /^(curl|wget|git)$/.test(posix.basename(word)));
  const operands = call.slice(at + 1);
  const isStarted = at > 0 && !STARTS_NOTHING.test(call[0]) && operands.some((text) => /^https?:\/\//.test(text));
  return isStarted ? [posix.basename(call[at] ?? ''), ...operands] : call;
}

/** These variables of curl's `--write-out` are numbers. */
const NUMBER = /%\{(http_code|response_code|exitcode|(time|size|speed|num)_\w+)\}/g;

/** True if curl writes its one response elsewhere, and prints at most numbers about it. */
export function printsNoResponse([program, ...operands]: Call): boolean {
  const outputs = valuesOf(operands, 'o', 'output');
  const formats = valuesOf(operands, 'w', 'write-out');
  const urls = plain(operands, /^(-[a-zA-Z]*[owHdumX]|--(output|write-out|header|data[\w-]*|user))$/).filter((text) =>
    /\D/.test(text.replace(/^\d+\.\d+$/, '')),
  );
  return (
    program === 'curl' &&
    outputs.length >= Math.max(urls.length, 1) &&
    outputs.every((path) => path === '/dev/null' || !/^(-$|\/(dev|proc)\/)/.test(path)) &&
    formats.every((format) => !/[%@]/.test(format.replaceAll(NUMBER, ''))) &&
    !operands.includes('-')
  );
}

/** Gives the files and folders into which a call downloads, or null if it downloads nothing. */
export function downloadsOf([program, ...operands]: Call): string[] | null {
  if (program === 'git') {
    const [verb, url = '', folder = posix.basename(url, '.git')] = plain(operands, GIT_VALUE);
    if (verb === 'clone') return [folder];
    return verb === 'fetch' || followsBranch([program, ...operands])
      ? [valuesOf(operands, 'C', 'work-tree')[0] ?? '.']
      : null;
  }
  if (operands.some((text) => NO_DOWNLOAD.test(text))) return null;
  if (!/^(curl|wget)$/.test(program)) return remoteCopiesOf([program, ...operands]);
  const isCurl = program === 'curl';
  const named = isCurl ? valuesOf(operands, 'o', 'output') : valuesOf(operands, 'O', 'output-document');
  if (named.length > 0 || (isCurl && valuesOf(operands, 'O', 'remote-name').length === 0)) return named;
  const [folder = '.'] = valuesOf(operands, 'P', 'directory-prefix|output-dir');
  // A server or a variable may choose the name, so an unknown one stands for the whole folder.
  const urls = plain(operands, /^(-P|--directory-prefix|--output-dir)$/).filter((text) => /[./\0]/.test(text));
  return urls.map((url) => (posix.basename(url).includes('\0') ? folder : posix.join(folder, posix.basename(url))));
}

/** Gives the files and folders into which a call writes the content that it reads. */
export function copiesOf([program, ...operands]: Call): string[] {
  const paths = plain(operands);
  if (program === 'tee') return paths;
  if (/^(gunzip|bunzip2|unxz)$/.test(program)) return paths.map((path) => path.replace(/\.\w+$/, ''));
  if (program === 'unzip') return [valuesOf(operands, 'd', 'directory')[0] ?? '.'];
  if (program === 'tar' && operands.some((text, at) => (at === 0 ? /^-?\w*x/ : /^-\w*x|^--extract/).test(text)))
    return [valuesOf(operands, 'C', 'directory')[0] ?? '.'];
  if (!/^(cp|mv|ln|install)$/.test(program)) return [];
  const target = paths.pop() ?? '';
  const inside = paths.map((path) => posix.join(target, posix.basename(path)));
  return /(\/|^\.|^\/(tmp|etc|opt|dstack))$/.test(target) ? inside : [target];
}

export interface Code {
  /** The call runs these files or folders. */
  readonly files: readonly string[];
  /** The call runs the operands with these numbers as text. */
  readonly texts: readonly number[];
  readonly runsInput: boolean;
}

const NO_CODE: Code = { files: [], texts: [], runsInput: false };
/** These programs obey a file in the working folder. */
const RUNS_PROJECT = anyOf('npm yarn pnpm make cargo go mvn gradle bundle poetry uv uvicorn gunicorn flask');
/** The configuration of these programs is code, or names programs to start. */
const RUNS_CONFIGURATION = anyOf('gunicorn uwsgi supervisord nginx httpd');
/** A file of variables can set `NODE_OPTIONS`. */
const LOADS_FILE = /^(-r|--require|--import|--loader|-cp|-classpath|--class-path|--env-file(-if-exists)?)$/;
const TAKES_VALUE = /^(-[WX]|[-+][a-z]*o)$/;

export function codeOf([program, ...operands]: Call): Code {
  if (program === 'eval') return { ...NO_CODE, texts: [...operands.keys()] };
  if (program === 'docker' || program === 'docker-compose') {
    const obeys = program !== 'docker' || /^(compose|load|import|build)$/.test(operands[0] ?? '');
    const files = [...valuesOf(operands, '[fi]', 'file|input'), ...(operands[0] === 'build' ? operands.slice(-1) : [])];
    return obeys ? { files, texts: [], runsInput: !operands.includes('exec') } : NO_CODE;
  }
  if (/^(dpkg|rpm|insmod|pip[\d.]*)$/.test(program))
    return { ...NO_CODE, files: plain(operands).filter((text) => /[./]/.test(text)) };
  const obeyed = [
    ...(RUNS_PROJECT.test(program) ? [valuesOf(operands, 'C', 'prefix|cwd|directory')[0] ?? '.'] : []),
    ...(RUNS_CONFIGURATION.test(program) ? valuesOf(operands, '[cf]', 'config|configuration|ini') : []),
  ];
  if (obeyed.length > 0) return { ...NO_CODE, files: obeyed };
  if (!INTERPRETER.test(program) && !/^(source|\.|tsx|ts-node)$/.test(program)) return NO_CODE;

  const inline =
    SHELL.test(program) || program.startsWith('python') ? /^-[a-zA-Z]*c$/ : /^(-[a-z]?[eEp]|--eval|--print)$/;
  const files: string[] = [];
  for (let at = 0; at < operands.length; at++) {
    const [text = '', next = ''] = [operands[at], operands[at + 1]];
    const [option = '', value] = text.split('=', 2);
    if (inline.test(text) || (program === 'php' && text === '-r')) return { files, texts: [at + 1], runsInput: false };
    if (text === '-m' && program.startsWith('python')) return { ...NO_CODE, files: ['.'] };
    if (/^(-|\/dev\/stdin)$/.test(text) || (SHELL.test(program) && /^-[a-z]*s$/.test(text))) break;
    if (LOADS_FILE.test(option)) files.push(...(value ?? next).split(':'));
    if (LOADS_FILE.test(text) || TAKES_VALUE.test(text)) at++;
    else if (!isOption(text) && !(text === 'run' && /^(deno|bun)$/.test(program)))
      return { ...NO_CODE, files: [...files, text] };
  }
  return { files, texts: [], runsInput: true };
}
