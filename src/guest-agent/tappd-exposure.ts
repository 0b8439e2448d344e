// Tells from measured files whether an application can reach Tappd (spec/signed-data.md section 3).
import { posix } from 'node:path';
import { parseJsonDocument } from '../client/json-document.js';
import type { ListenerConfig } from '../daemon/config/listener-config.js';
import { withDefaults } from '../lib/compose/template.js';
import { listOf, shortened, type Table, tableOf, textsOf } from '../lib/compose/tree.js';
import { FormatError, tryRead } from '../lib/errors/format-error.js';
import type { AppCompose } from './app-compose.js';

const COMPOSE_RUNNERS = ['docker-compose', 'nerdctl-compose'];
/** Where dstack's images have the socket. The application may run on any of them. */
const USUAL_SOCKETS = ['/run/tappd.sock', '/run/dstack/tappd.sock'];
/** The boot flow runs Compose here. */
const PROJECT_FOLDER = '/dstack';
/** Compose reads YAML 1.1, which has more kinds of line break than our reader knows. */
const UNUSUAL_CONTROL = /(?![\t\n]|\r\n)[\p{Cc}\p{Zl}\p{Zp}]/u;

/**
 * Why the application can reach Tappd; null if its files show no way.
 * @param tappd null where the agent does not serve it
 */
export async function tappdExposure(
  { text }: Pick<AppCompose, 'text'>,
  tappd: ListenerConfig | null,
): Promise<string | null> {
  // An enclave has no compose file, and makes no TDX quote.
  if (tappd === null || text === '') return null;
  if (tappd.address.kind !== 'unix') return 'internal-v0 has a network address';
  const manifest = parseJsonDocument(text, 'app compose');
  const textOf = (name: string): string => textsOf(manifest.value(name)).join('\n');
  const startsNothing = textOf('runner') === 'bash' && textOf('bash_script') === '';
  if (!startsNothing && !COMPOSE_RUNNERS.includes(textOf('runner'))) return 'its runner is not Compose';
  const socket = onHost(posix.resolve(tappd.address.path));
  const namesSocket = (source: string): boolean => source.includes('tappd.sock') || source.includes(socket);
  if (namesSocket(textOf('init_script') + textOf('pre_launch_script'))) return 'a script names the socket';
  if (textOf('docker_compose_file') === '') return null;
  if (UNUSUAL_CONTROL.test(textOf('docker_compose_file'))) return 'its Compose file has an unusual control character';

  const { readYaml } = await import('../lib/compose/yaml.js');
  const document = tryRead(() => tableOf(readYaml(textOf('docker_compose_file'))));
  if (document instanceof FormatError) return `its Compose file ${document.message}`;
  if (namesSocket(JSON.stringify(document))) return 'its Compose file names the socket';
  if ('include' in document || entriesOf(document, 'services').some((service) => 'file' in tableOf(service['extends'])))
    return 'its Compose file reads another one';
  const unsafe = hostPathsOf(document).find(
    (path) => !readingsOf(path).every((one) => isSafe(one, [socket, ...USUAL_SOCKETS])),
  );
  return unsafe === undefined ? null : `its Compose file mounts ${shortened(unsafe)}`;
}

const entriesOf = (document: Table, kind: string): Table[] => Object.values(tableOf(document[kind])).map(tableOf);

/** Everything of the host that Compose puts into a container. Names of volumes are among them, and are safe. */
function hostPathsOf(document: Table): string[] {
  const mounts = entriesOf(document, 'services').flatMap((service) => listOf(service['volumes']));
  const files = ['secrets', 'configs'].flatMap((kind) => entriesOf(document, kind)).map((entry) => entry['file']);
  const devices = entriesOf(document, 'volumes').map((volume) => tableOf(volume['driver_opts'])['device']);
  return [...mounts.flatMap(pathsOfMount), ...textsOf([...files, ...devices]).map(withDefaults)];
}

/** A variable's value is not measured. Its default and the mount's target then tell what the application expects. */
function pathsOfMount(mount: unknown): string[] {
  const [source = '', target] =
    typeof mount === 'string'
      ? (withDefaults(mount).match(/(?:\$\{[^}]*\}|[^:])+/g) ?? [])
      : ['source', 'target'].map((key) => withDefaults(String(tableOf(mount)[key] ?? '')));
  // A target alone is an anonymous volume.
  if (target === undefined) return [];
  return source.includes('$') ? [source, target] : [source];
}

/** A variable may be empty, and `~` is root's home. `${DATA}/` is taken for a folder of the application. */
function readingsOf(path: string): string[] {
  const emptied = path.replace(/^~/, '/root').replaceAll(/\$(\w+|\{[^}]*\})/g, '');
  return emptied === '/' ? [path] : [path, emptied];
}

/** True for a path that leads to none of the sockets. `/proc/1/root` leads everywhere. */
function isSafe(path: string, sockets: readonly string[]): boolean {
  const folder = onHost(posix.resolve(PROJECT_FOLDER, path)).replace(/\/?$/, '/');
  // A variable may complete a name in the folder of a socket.
  const start = folder.replace(/(?<=^\/run\/.*)\$.*/s, '');
  return folder !== '/var/' && !folder.startsWith('/proc/') && !sockets.some((one) => `${one}/`.startsWith(start));
}

/** `/var/run` is a link. */
const onHost = (path: string): string => path.replace(/^\/var\/run(?=\/|$)/, '/run');
