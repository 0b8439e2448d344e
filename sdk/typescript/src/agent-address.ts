import { existsSync, readdirSync, statSync } from 'node:fs';
import { join, resolve } from 'node:path';

/** Where the guest agent listens, depending on the version of the OS image. The first one that exists is used. */
const SOCKETS = [
  '/var/run/dstack.sock',
  '/run/dstack.sock',
  '/var/run/dstack/dstack.sock',
  '/run/dstack/dstack.sock',
] as const;

export const USE_SOCKET = 'Use the path of dstack.sock: /var/run/dstack.sock, or the one that `dstack dev` prints';

const LOAD_ENV = 'when it is ready, load the env file that it prints in this shell';

/** An http(s) URL, or the path of a unix socket. */
export type AgentAddress = { readonly url: URL } | { readonly socketPath: string };

/**
 * The address given to the client, else that of the environment, else the usual socket.
 * @throws TypeError for a malformed URL
 */
export function agentAddress(endpoint: string | undefined): AgentAddress {
  const given = endpoint || process.env['DSTACK_SIMULATOR_ENDPOINT'];
  if (!given) return { socketPath: SOCKETS.find((path) => existsSync(path)) ?? SOCKETS[0] };
  if (/^https?:\/\//.test(given)) return { url: new URL(given) };
  return { socketPath: given.replace(/^unix:/, '') };
}

/** Says what to do about a folder in place of the socket; null for anything else. One that is not empty may hold keys. */
export function explainFolder(path: string): { readonly cause: string; readonly remedy: string } | null {
  if (!existsSync(path) || !statSync(path).isDirectory()) return null;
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
  const ofFolder = explainFolder(socketPath);
  const isGone = code === 'ENOENT' || (code === 'ECONNREFUSED' && ofFolder === null);
  const environment = isGone ? developmentEnvironment(socketPath) : null;
  if (environment !== null) {
    return (
      `${code === 'ENOENT' ? 'no socket' : 'nothing listens'} at ${socketPath}: ` +
      `start \`dstack dev\` if it has stopped, and ${LOAD_ENV} (last time: \`. ${environment}\`)`
    );
  }
  if (code === 'ENOENT') {
    const otherwise =
      ignoresEnvironment || !SOCKETS.some((usual) => usual === socketPath)
        ? `, or correct the path. ${USE_SOCKET}`
        : `. Without a TEE, start \`dstack dev\`, and ${LOAD_ENV} (without --onboard or --dir: \`. ~/.dstack-dev/env\`)`;
    return (
      `no socket at ${socketPath}: mount it into the container ` +
      '(in the Compose file, volumes: ["/var/run/dstack.sock:/var/run/dstack.sock"])' +
      otherwise
    );
  }
  if (ofFolder !== null) return `${socketPath} is a directory: ${ofFolder.cause}. ${ofFolder.remedy}`;
  if (code === 'ECONNREFUSED') {
    return (
      `nothing listens at ${socketPath}: the guest agent is not running, ` +
      'or it was restarted after this container started; then restart the container'
    );
  }
  return `the guest agent at ${socketPath} broke the connection: ${code ?? 'no reason given'}`;
}
