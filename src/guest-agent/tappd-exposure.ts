// Tells from measured files whether an application can reach Tappd (spec/signed-data.md section 3).
import { posix } from 'node:path';
import { parseJsonDocument } from '../client/json-document.js';
import type { ListenerConfig } from '../daemon/config/listener-config.js';
import type { AppCompose } from './app-compose.js';

const COMPOSE_RUNNERS = ['docker-compose', 'nerdctl-compose'];
/** Where dstack's images have the socket. The application may run on any of them. */
const USUAL_SOCKETS = ['/run/tappd.sock', '/run/dstack/tappd.sock'];
/** The boot flow runs Compose here. */
const PROJECT_FOLDER = '/dstack';
/** Characters. A word of megabytes would overflow the stack of a regular expression. */
const MAX_VOLUMES_TEXT = 256 * 1024;

/**
 * Why the application can reach Tappd; null if its files show no way.
 * @param tappd null where the agent does not serve it
 */
export function tappdExposure({ text }: Pick<AppCompose, 'text'>, tappd: ListenerConfig | null): string | null {
  // An enclave has no compose file, and makes no TDX quote.
  if (tappd === null || text === '') return null;
  if (tappd.address.kind !== 'unix') return 'internal-v0 has a network address';
  const manifest = parseJsonDocument(text, 'app compose');
  const textOf = (name: string): string =>
    [manifest.value(name)]
      .flat()
      .filter((part) => typeof part === 'string')
      .join('\n');
  const startsNothing = textOf('runner') === 'bash' && textOf('bash_script') === '';
  if (!startsNothing && !COMPOSE_RUNNERS.includes(textOf('runner'))) return 'its runner is not Compose';
  const socket = onHost(posix.resolve(tappd.address.path));
  const namesSocket = (source: string): boolean => source.includes('tappd.sock') || source.includes(socket);
  if (namesSocket(textOf('init_script') + textOf('pre_launch_script'))) return 'a script names the socket';

  const yaml = textOf('docker_compose_file').replaceAll(QUOTED_OR_COMMENT, (part) =>
    part.startsWith('#') ? '' : part,
  );
  if (namesSocket(yaml)) return 'its Compose file names the socket';
  const margin = /^ *(?=["']?services\b)/m.exec(yaml)?.[0] ?? '';
  const includes = new RegExp(String.raw`(?:^${margin}|[{,]\s*)["']?include["']?\s*:`, 'm').test(yaml);
  if (includes || [...valuesOf(yaml, 'extends')].some((value) => key('file').test(value)))
    return 'its Compose file reads another one';
  const sockets = [socket, ...USUAL_SOCKETS];
  for (const value of valuesOf(yaml, 'volumes')) {
    if (value.length > MAX_VOLUMES_TEXT) return 'its Compose file has volumes that are too long to read';
    const unsafe = sourcesIn(value).find((source) => !isSafeSource(source, sockets));
    if (unsafe !== undefined) return `its Compose file mounts ${unsafe.slice(0, 100)}`;
  }
  return null;
}

/** A volume's name, or a literal path that leads to none of the sockets. `/proc/1/root` leads everywhere. */
function isSafeSource(source: string, sockets: readonly string[]): boolean {
  if (!/^[\p{L}\p{N}_./@+=-]*$/u.test(source)) return false;
  const folder = onHost(posix.resolve(PROJECT_FOLDER, source)).replace(/\/?$/, '/');
  return folder !== '/var/' && !folder.startsWith('/proc/') && !sockets.some((path) => `${path}/`.startsWith(folder));
}

/** `/var/run` is a link. */
const onHost = (path: string): string => path.replace(/^\/var\/run(?=\/|$)/, '/run');

// The agent has no YAML parser. The functions below take in more text than a parser would, and leave what they do not
// understand to `isSafeSource`, which refuses it.

const QUOTED = String.raw`(?<![^\s[{,:'])(?:"[^"\\\n]*(?:\\.[^"\\\n]*)*"?|'[^'\n]*')`;
const QUOTED_OR_COMMENT = new RegExp(String.raw`${QUOTED}|(?<=^|\s)#.*`, 'gm');
const QUOTED_OR_BRACKET = new RegExp(String.raw`${QUOTED}|[[\]{}]`, 'g');
/** An option of a mount or a volume that names no source, with its value. */
const OTHER_OPTION = new RegExp(
  String.raw`(?<![^\s{,])["']?(?!source\b|device\b)[\w.-]+(?:["'] *: *| *: +)(?:${QUOTED}|(?:\$\{[^}\n]*\}|[^\s,[\]{}])+)`,
  'g',
);

const key = (name: string): RegExp => new RegExp(String.raw`(?<![^\s{,"'])${name}["']?\s*:`, 'g');

/** The text of the value behind each key of this name, and of every anchor that one of them refers to. */
function* valuesOf(yaml: string, name: string): Generator<string> {
  const starts = new Set([...yaml.matchAll(key(name))].map((match) => match.index + match[0].length));
  const anchors = [...yaml.matchAll(/&([\w.-]+)/g)];
  for (const start of starts) {
    const value = valueAt(yaml, start);
    for (const [, alias] of value.matchAll(/\*([\w.-]+)/g))
      for (const anchor of anchors) if (anchor[1] === alias) starts.add(anchor.index + anchor[0].length);
    yield value;
  }
}

/** An alias, or the text up to the closing bracket, or up to a line that is neither indented further nor an item. */
function valueAt(yaml: string, start: number): string {
  const rest = yaml.slice(start);
  const alias = /^ *\*[^\s,\]}]+/.exec(rest)?.[0];
  if (alias !== undefined) return alias;
  if (/^\s*(?:&\S+\s+)?[[{]/.test(rest)) {
    let depth = 0;
    for (const { 0: part, index } of rest.matchAll(QUOTED_OR_BRACKET)) {
      if (part === '[' || part === '{') depth += 1;
      if ((part === ']' || part === '}') && --depth === 0) return rest.slice(0, index);
    }
    return rest;
  }
  const indent = yaml.slice(yaml.lastIndexOf('\n', start - 1) + 1).search(/[^ ]/);
  const end = rest.search(new RegExp(String.raw`\n(?! {${indent}}-\s) {0,${indent}}\S`));
  return end === -1 ? rest : rest.slice(0, end);
}

/** Every word that may be the source of a mount. */
function sourcesIn(value: string): readonly string[] {
  const words = value
    .replaceAll(OTHER_OPTION, ' ')
    .replaceAll(/(?<![^\s{,])["']?(?:source|device|<<)["']? *:(?=[\s"'])|(?<![^\s[{,])[&*][\w.-]+/g, ' ')
    .match(/(?:\$\{[^}\n]*\}|[^\s,[\]{}"'])+/g);
  return (words ?? []).flatMap(pathsOf);
}

/** A variable's value is not measured. Its default and the mount's target then tell what the application expects there. */
function pathsOf(mount: string): readonly string[] {
  const [source = '', target] = mount.match(/(?:\$\{[^}]*\}|[^:])+/g) ?? [];
  if (!source.includes('$') || target === undefined) return [source];
  return [source.replaceAll(/\$\{\w+(?::?-([^}]*)|:?\?[^}]*)?\}|\$\w+/g, (_, given = 'name') => given), target];
}
