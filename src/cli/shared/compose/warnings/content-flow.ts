// Follows content that is not measured through shell commands: through pipes, variables and files, to where it is run.
import { posix } from 'node:path';
import { sha256 } from '../../../../lib/crypto/sha256.ts';
import { hex } from '../../../../lib/encoding/hex.ts';
import { type Command, literalCommand, readShell, type Word } from '../shell.ts';
import {
  type Call,
  codeOf,
  copiesOf,
  downloaderIn,
  downloadsOf,
  followsBranch,
  maySaveInput,
  printsNoResponse,
} from './known-programs.ts';
import { registryCodeOf } from './packages.ts';
import { callOf, INTERPRETER, nameOf, SHELL, STARTS_NOTHING } from './shell-programs.ts';
import { LOADS_CODE } from './special-variables.ts';

/** This content is not measured. */
export interface Origin {
  /** The content comes in at this place. Without one, it is the machine's, and the place is where it is run. */
  readonly place?: string;
  readonly name: string;
  /** As in `UnmeasuredCode`. */
  readonly subject: string;
  /** It is from a server that is no service of the application. */
  readonly isDownload?: boolean;
}

export interface Run {
  readonly origin: Origin;
  readonly place: string;
  /** This is false if a checksum or a lock file may fix the content. */
  readonly isCertain: boolean;
}

/** Programs load the files at these paths without being told to. */
const LOADED =
  /^\/((usr(\/local)?)|(usr\/(local\/)?)?(s?bin|lib(32|64|exec)?)(\/.*)?|etc(\/(ld\.so\.|profile|bash\.bashrc|cron).*)?|docker-entrypoint.*|dstack\/(docker-)?compose\.[\w.]+)?$/s;
/** These files say who may log in, or which programs a machine or a server starts. */
const OBEYED =
  /\/\.ssh(\/authorized_keys2?)?$|^\/(etc\/(passwd|shadow|sudoers|ssh\/|supervisor|nginx\/(nginx\.conf|conf\.d))|(etc|run)\/systemd\/)/;
/** A file with such a name is there to be run, whichever program loads it. */
const NAMED_AS_CODE = /\.(py[cw]?|[cm]?[jt]s|(ba)?sh|rb|php|pl|lua|jar|war|so|wasm)$/;
const NAMED_AS_DATA = /(?<!\/package)\.(jsonl?|[ct]sv|parquet|gguf|safetensors)$/;
/** A host name without a dot is that of a Compose service. */
const URL_OF_SERVICE = /^https?:\/\/[a-z][\w-]*(:\d+)?(\/|$)/;
const URL_WITH_PATH = /^https?:\/\/[^/]+\//;
const DIGEST = /(?<![\w:/])[0-9a-f]{32,128}(?!\w)/i;
const HASHES = /\b(md5|sha\d*|b2)sum\b|\bopenssl\b/;
const UNKNOWN_FOLDER = '/\0';
const [MAX_DEPTH, MAX_LEVELS, MAX_TEXT] = [4, 24, 1024];

/** `ShellUses` reports a sealed value that is run directly, so this one counts only once it is in a file. */
const SEALED: Origin = { name: 'a sealed value', subject: '' };

/** Tells a command from the others at its place. It is a hash, because a command may hold a password. */
const subjectOf = (words: readonly string[]): string =>
  `${/\w[\w.-]{0,31}/.exec(words[0] ?? '')?.[0] ?? 'command'}-${hex(sha256(JSON.stringify(words))).slice(0, 8)}`;

const isInterpreted = (program = ''): boolean => INTERPRETER.test(posix.basename(program));

/** One instance stands for one file system: that of the machine, or that of a container. */
export class ContentFlow {
  /** Each entry holds for all paths below it too. Null is measured content. */
  readonly files = new Map<string, Origin | null>();
  /** These files have measured text, which is examined if a shell runs it. */
  readonly scripts = new Map<string, string>();
  readonly #variables = new Map<string, { text: string; origin: Origin | undefined }>();
  readonly #checked = new Set<Origin>();
  readonly #runs: Run[] = [];
  /** Downloads that a program may have saved under a name of its own choice. */
  readonly #piped: Origin[] = [];
  #folder = UNKNOWN_FOLDER;
  #place = '';
  #depth = 0;
  #hashes = false;

  enter(folder: string): void {
    this.#folder = this.#resolve(folder);
  }

  seal(name: string): void {
    this.#variables.set(name, { text: `\0${name}\0.`, origin: SEALED });
  }

  assign(place: string, name: string, text: string, origin?: Origin): void {
    this.#place = place;
    this.#variables.set(name, { text, origin });
    if (!LOADS_CODE.test(name) || !/PATH$|PRELOAD|BASH_ENV|NODE_OPTIONS/.test(name)) return;
    this.#run(origin);
    for (const path of text.split(/[\s:=]/)) if (path.startsWith('/')) this.#run(this.originAt(path));
  }

  /** Examines a shell script, or a program with its arguments. A change of the folder ends with it. */
  examine(place: string, code: string | readonly string[]): void {
    const folder = this.#folder;
    this.#place = place;
    if (typeof code === 'string') this.#script(code);
    // A leading option is for the image's entry point, which is not known.
    else if (code[0]?.startsWith('-') === false) this.#command(literalCommand(code), undefined);
    this.#folder = folder;
  }

  runs(): readonly Run[] {
    for (const [path, origin] of this.files)
      if ([LOADED, OBEYED, NAMED_AS_CODE].some((kind) => kind.test(path))) this.#run(origin ?? undefined);
    return this.#runs;
  }

  /** No list has every program that runs a file. So a saved download counts as code, unless it is checked or named like data. */
  savedDownloads(): readonly Origin[] {
    const named = [...this.files].flatMap(([path, origin]) =>
      origin?.isDownload === true && !NAMED_AS_DATA.test(path) ? [origin] : [],
    );
    return [...named, ...this.#piped].filter((origin) => !this.#checked.has(origin));
  }

  originAt(path: string): Origin | undefined {
    if (path === '') return undefined;
    for (let at = this.#resolve(path); ; at = posix.dirname(at))
      if (this.files.has(at) || at === '/') return this.files.get(at) ?? undefined;
  }

  #resolve(path: string): string {
    return posix.resolve(this.#folder, path).slice(0, MAX_TEXT).split('/', MAX_LEVELS).join('/');
  }

  #run(origin: Origin | undefined, isCertain = true): void {
    if (origin === undefined || origin === SEALED) return;
    this.#runs.push({ origin, place: this.#place, isCertain: isCertain && !this.#checked.has(origin) });
  }

  #script(text: string): void {
    if (this.#depth === MAX_DEPTH) return;
    this.#hashes ||= HASHES.test(text);
    this.#depth++;
    this.#list(readShell(text)[0] ?? []);
    this.#depth--;
  }

  /** @returns the origin of the list's output */
  #list(commands: readonly Command[]): Origin | undefined {
    const outputs: (Origin | undefined)[] = [];
    for (const [at, command] of commands.entries())
      outputs.push(this.#command(command, commands[at - 1]?.isPiped === true ? outputs.at(-1) : undefined));
    return this.#gravest(outputs);
  }

  #gravest(origins: readonly (Origin | undefined)[]): Origin | undefined {
    const known = origins.filter((origin) => origin !== undefined);
    return known.find((origin) => origin !== SEALED && !this.#checked.has(origin)) ?? known[0];
  }

  /** Puts in the values that are known. An unknown variable keeps its name between two NULs, so that its uses are alike. */
  #textOf({ text, variables, substitutions }: Word): string {
    const names = substitutions === undefined ? variables.map(({ name }) => name).toReversed() : [];
    return text.slice(0, MAX_TEXT).replaceAll('\0', () => {
      const name = names.pop() ?? '';
      return this.#variables.get(name)?.text.slice(0, MAX_TEXT) ?? `\0${name}\0`;
    });
  }

  /** @returns the origin of the command's output */
  #command({ words, files }: Command, piped: Origin | undefined): Origin | undefined {
    const expanded = new Map(
      [...words, ...files].map((word) => [
        word,
        this.#gravest([
          ...(word.substitutions ?? []).map((list) => this.#list(list)),
          ...word.variables.map(({ name }) => this.#variables.get(name)?.origin),
        ]),
      ]),
    );
    const { assignments, call } = callOf(words);
    for (const { name, word } of assignments)
      this.assign(this.#place, name, this.#textOf(word).replace(/^\w+\+?=/, ''), expanded.get(word));
    const documents = files.filter(({ redirection }) => redirection === undefined);
    const redirected = (sign: string): string[] =>
      files.filter(({ redirection }) => redirection?.startsWith(sign)).map((word) => this.#textOf(word));
    const input = this.#gravest([
      piped,
      ...redirected('<').map((path) => this.originAt(path)),
      ...files.filter(({ redirection }) => redirection?.startsWith('>') !== true).map((word) => expanded.get(word)),
    ]);

    const [path = '', ...operands] = call.map((word) => this.#textOf(word));
    const known: Call = [posix.basename(path), ...operands];
    this.#examineCode(call, expanded, input, documents);
    // Any program may start another one, as in `wait-for db -- node a.js` and `retry sh -c …`.
    const next = call.findIndex(
      (word, at) =>
        at > 0 &&
        (call[at - 1]?.text === '--' || (SHELL.test(nameOf(word)) && /^-\w*c$/.test(call[at + 1]?.text ?? ''))),
    );
    if (next !== -1 && !STARTS_NOTHING.test(known[0]))
      this.#examineCode(callOf(call.slice(next)).call, expanded, undefined, []);

    const named = /^(echo|printf)$/.test(known[0]) ? [] : operands.filter((text) => !text.startsWith('-'));
    const printed = known[0] === 'printenv' ? operands.map((name) => this.#variables.get(name)?.origin) : [];
    const sources = /^(cp|mv|ln|install)$/.test(known[0]) ? named.slice(0, -1) : named;
    const read = this.#gravest([
      input,
      ...printed,
      ...call.map((word) => expanded.get(word)),
      ...sources.map((one) => this.originAt(one)),
    ]);
    this.#noteCheck(known, [...operands, ...documents.map(({ text }) => text)].join(' '), read);
    if (known[0] === 'cd') this.enter(operands.at(-1) ?? UNKNOWN_FOLDER);
    if (known[0] === 'for') this.assign(this.#place, operands[0] ?? '', operands[2] ?? '', read);
    if (known[0] === 'read') for (const name of named) this.assign(this.#place, name, '\0\0', input);

    const downloader = downloaderIn(known);
    const downloads = downloadsOf(downloader);
    const origin = (name: string, ...more: string[]): Origin => ({
      place: this.#place,
      name,
      subject: subjectOf([...downloader, ...more]),
    });
    if (downloads === null && named.some((text) => URL_WITH_PATH.test(text) && NAMED_AS_CODE.test(text)))
      this.#run(origin('a URL'));
    const isDownload = !operands.some((text) => URL_OF_SERVICE.test(text));
    const output = downloads === null ? read : { ...origin(`a download by ${downloader[0]}`), isDownload };
    if (followsBranch(known)) this.#run(output);
    if (piped?.isDownload === true && maySaveInput(known)) this.#piped.push(piped);
    const shown = printsNoResponse(downloader) ? undefined : output;
    for (const target of [...(downloads ?? copiesOf(known)), ...(shown === undefined ? [] : redirected('>'))])
      if (output !== undefined && !/^(-|\d?|\/dev\/.*)$/.test(target))
        this.files.set(
          this.#resolve(target),
          output === SEALED ? origin('a file with a sealed value', target) : output,
        );
    return shown;
  }

  #examineCode(
    call: readonly Word[],
    expanded: ReadonlyMap<Word, Origin | undefined>,
    input: Origin | undefined,
    documents: readonly Word[],
  ): void {
    const [first, ...rest] = call;
    if (first === undefined) return;
    const [path, operands] = [this.#textOf(first), rest.map((word) => this.#textOf(word))];
    const known: Call = [posix.basename(path), ...operands];
    const { files, texts, runsInput } = codeOf(known);
    const isShell = SHELL.test(known[0]) || /^(eval|source|\.)$/.test(known[0]);
    const run = new Set([...(path.includes('/') ? [path] : []), ...files]);
    const inline = texts.flatMap((at) => rest[at] ?? []);
    for (const word of [first, ...inline, ...rest.filter((_, at) => run.has(operands[at] ?? ''))])
      this.#run(expanded.get(word));
    for (const file of run) {
      this.#run(this.originAt(file));
      const script = this.scripts.get(this.#resolve(file));
      if (script === undefined || !(isShell || /^#!.*sh\b/.test(script))) continue;
      this.scripts.delete(this.#resolve(file));
      this.#script(script);
    }
    if (runsInput) this.#run(input);
    if (isShell) for (const { text } of [...inline, ...(runsInput ? documents : [])]) this.#script(text);
    // Any program may give such a text to a shell, as `su app -c …` does.
    if (!INTERPRETER.test(known[0]) && !STARTS_NOTHING.test(known[0]))
      for (const [at, { text }] of rest.entries())
        if (/^(-\w*c|--command)$/.test(operands[at - 1] ?? '') && /\s/.test(text) && !isInterpreted(operands[at - 2]))
          this.#script(text);
    const packages = registryCodeOf(known);
    if (packages !== null)
      this.#run({ place: this.#place, name: packages.name, subject: subjectOf(known) }, packages.isCertain);
  }

  /** A comparison with a fixed checksum or commit, or a check of a signature, may fix the content that it names. */
  #noteCheck([program, ...operands]: Call, text: string, read: Origin | undefined): void {
    const isGit = program === 'git' && /\b(checkout|reset|switch)\b/.test(text);
    const compares = isGit || (this.#hashes && /^(echo|printf|test|\[\[?|grep|\w+sum)$/.test(program));
    const verifies = /^(gpgv?|cosign|minisign|openssl)$/.test(program) && /verify|-V/.test(text);
    if (!verifies && !(compares && DIGEST.test(text))) return;
    const paths = [...text.split(/[\s*]+/), ...(isGit && !operands.includes('-C') ? ['.'] : [])];
    for (const origin of [read, ...paths.map((path) => this.originAt(path))])
      if (origin !== undefined) this.#checked.add(origin);
  }
}
