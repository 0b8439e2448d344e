import { existsSync, readdirSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';

/** Where the agent of an OS image listens. */
const OF_IMAGE = ['/var/run/dstack.sock', '/run/dstack.sock'] as const;
/** Where a container mounts a volume with the socket. The folder is there before the agent is, and outlasts it. */
const VOLUMES: readonly string[] = ['/run/dstack', '/var/run/dstack'];
const OF_VOLUME = VOLUMES.map((folder) => `${folder}/dstack.sock`);
const SOCKETS = [...OF_IMAGE, ...OF_VOLUME];
/** An agent in a volume is that of dstack-node. The one of the OS image may be upstream's, which has no SVIDs. */
export const VOLUME_FIRST = [...OF_VOLUME, ...OF_IMAGE];

export const USE_SOCKET = 'Use the path of dstack.sock: /var/run/dstack.sock, or the one that `dstack dev` prints';

const LOAD_ENV = 'when it is ready, load the env file that it prints in this shell';
const MOUNT =
  'mount it into the container (in the Compose file, volumes: ["dstack:/run/dstack:ro"] beside a service dstack-agent, ' +
  'or else ["/var/run/dstack.sock:/var/run/dstack.sock"])';
const AGENT_IS_AWAY =
  'the guest agent of this volume is not running. ' +
  'Read the log of the service dstack-agent, and check that it mounts the same volume';

/** An http(s) URL, or the path of a unix socket. */
export type AgentAddress = { readonly url: URL } | { readonly socketPath: string };

/**
 * The address given to the client, else that of the environment, else the usual socket.
 * @param usual the first one that exists is used
 * @throws TypeError for a malformed URL
 */
export function agentAddress(endpoint: string | undefined, usual: readonly string[] = SOCKETS): AgentAddress {
  const given = givenEndpoint(endpoint);
  if (!given)
    return { socketPath: usual.find((path) => existsSync(path)) ?? OF_VOLUME.find(isInVolume) ?? OF_IMAGE[0] };
  if (/^https?:\/\//.test(given)) return { url: new URL(given) };
  return { socketPath: given.replace(/^unix:/, '') };
}

const givenEndpoint = (endpoint: string | undefined): string | undefined =>
  endpoint || process.env['DSTACK_SIMULATOR_ENDPOINT'];

export function isInVolume(socketPath: string): boolean {
  const folder = dirname(socketPath);
  return VOLUMES.includes(folder) && existsSync(folder);
}

/** The socket that a mounted volume should have but lacks, unless an address was given. */
export function missingInVolume(endpoint: string | undefined): string | undefined {
  if (givenEndpoint(endpoint) || OF_VOLUME.some((path) => existsSync(path))) return undefined;
  return OF_VOLUME.find(isInVolume);
}

/** True if a connection failed with `code` because an agent has yet to listen in its volume. Nothing was sent then. */
export function isAwaited(address: AgentAddress, code: string | undefined): boolean {
  if (!('socketPath' in address) || (code !== 'ENOENT' && code !== 'ECONNREFUSED')) return false;
  return isInVolume(address.socketPath) && explainFolder(address.socketPath) === null;
}

/** Says what to do about a folder in place of the socket; null for anything else. One that is not empty may hold keys. */
export function explainFolder(path: string): { readonly cause: string; readonly remedy: string } | null {
  if (!existsSync(`${path}/`)) return null;
  if (isEmpty(path)) {
    return {
      cause: 'Docker makes one when a container starts before the socket exists',
      remedy: 'Remove it on the machine with rmdir, start the guest agent, then create the container again',
    };
  }
  const inside = join(path, 'dstack.sock');
  const socket = existsSync(inside) ? inside : "the path of the guest agent's dstack.sock";
  return { cause: 'the endpoint must be the socket itself', remedy: `Use ${socket}` };
}

function isEmpty(folder: string): boolean {
  try {
    return readdirSync(folder).length === 0;
  } catch {
    return false;
  }
}

/** The file that sets up a shell for the `dstack dev` whose socket this is, as a shell word; null for other sockets. */
function developmentEnvironment(socketPath: string): string | null {
  const folder = /^(.*?)\/(?:agent|apps\/[^/]+)\/dstack\.sock$/s.exec(resolve(socketPath))?.[1];
  if (folder === undefined) return null;
  const file = `${folder}/env`;
  if (folder !== process.env['DSTACK_DEV_DIR'] && !existsSync(file)) return null;
  return /^[\w./-]+$/.test(file) ? file : `'${file.replaceAll("'", "'\\''")}'`;
}

/**
 * Says what to do about a failed connection.
 * @param ignoresEnvironment no variable can replace this address
 */
export function explainFailure(address: AgentAddress, code: string | undefined, ignoresEnvironment = false): string {
  if ('url' in address)
    return `no guest agent at ${address.url.href}: ${code ?? 'the connection broke'}. ${USE_SOCKET}`;
  const { socketPath } = address;
  if (code === 'EACCES') return `no permission to use the socket ${socketPath}: run as a user who may write to it`;
  const gone = `${code === 'ENOENT' ? 'no socket' : 'nothing listens'} at ${socketPath}`;
  if (isAwaited(address, code)) return `${gone}: ${AGENT_IS_AWAY}`;
  const ofFolder = explainFolder(socketPath);
  const isGone = code === 'ENOENT' || (code === 'ECONNREFUSED' && ofFolder === null);
  const environment = isGone ? developmentEnvironment(socketPath) : null;
  if (environment !== null) {
    return `${gone}: start \`dstack dev\` if it has stopped, and ${LOAD_ENV} (last time: \`. ${environment}\`)`;
  }
  if (code === 'ENOENT') {
    const otherwise =
      ignoresEnvironment || !SOCKETS.includes(socketPath)
        ? `, or correct the path. ${USE_SOCKET}`
        : `. Without a TEE, start \`dstack dev\`, and ${LOAD_ENV} (without --onboard or --dir: \`. ~/.dstack-dev/env\`)`;
    return `${gone}: ${MOUNT}${otherwise}`;
  }
  if (ofFolder !== null) return `${socketPath} is a directory: ${ofFolder.cause}. ${ofFolder.remedy}`;
  if (code === 'ECONNREFUSED') {
    return (
      `${gone}: the guest agent is not running, ` +
      'or it was restarted after this container started; then restart the container'
    );
  }
  return `the guest agent at ${socketPath} broke the connection: ${code ?? 'no reason given'}`;
}
