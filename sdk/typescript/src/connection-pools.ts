// All clients of a process share the idle connections, which keep no process alive.
import { closeSync, openSync, statSync } from 'node:fs';
import { Agent, type ClientRequestArgs, type RequestOptions } from 'node:http';
import { Agent as HttpsAgent } from 'node:https';
import { connect, type Socket } from 'node:net';
import type { Duplex } from 'node:stream';

/** A guest agent closes a connection after 10 idle seconds, and accepts 4,096 connections from all its callers. */
const KEEP_ALIVE = { keepAlive: true, timeout: 5_000, maxFreeSockets: 16 };
/** Linux's flag for a descriptor that only names a file. Node has no constant for it. */
const O_PATH = 0o10000000;

interface SocketOptions extends ClientRequestArgs {
  /** The device and the inode that `socketPath` named when the request began. */
  readonly file?: string;
}

/** Pools connections by their socket's file, because a path may come to name the socket of another application. */
class SocketAgent extends Agent {
  /** The connections that are known to lead to the file of their request. No other is reused. */
  readonly #pinned = new WeakSet<Duplex>();

  override getName({ file, socketPath }: SocketOptions = {}): string {
    return `${file}:${socketPath}`;
  }

  override createConnection({ file = '', socketPath = '' }: SocketOptions): Duplex {
    const socket = connectToFile(socketPath, file);
    if (socket !== null) this.#pinned.add(socket);
    return socket ?? connect({ path: socketPath });
  }

  override keepSocketAlive(socket: Duplex): unknown {
    return this.#pinned.has(socket) && super.keepSocketAlive(socket);
  }
}

export const httpAgent: Agent = new Agent(KEEP_ALIVE);
export const httpsAgent: Agent = new HttpsAgent(KEEP_ALIVE);
const socketAgent = new SocketAgent(KEEP_ALIVE);

/** The options of a request on a unix socket. */
export function socketOptions(socketPath: string, mayReuse: boolean): RequestOptions & SocketOptions {
  const file = mayReuse && process.platform === 'linux' ? fileAt(socketPath) : null;
  return file === null ? { socketPath, agent: false } : { socketPath, file, agent: socketAgent };
}

/** Connects through a descriptor, which no change of the path can redirect. null if that does not lead to `file`. */
function connectToFile(path: string, file: string): Socket | null {
  let descriptor: number;
  try {
    descriptor = openSync(path, O_PATH);
  } catch {
    return null;
  }
  const pinned = `/proc/self/fd/${descriptor}`;
  if (fileAt(pinned) !== file) {
    closeSync(descriptor);
    return null;
  }
  // Deno reads the path only later, so the descriptor stays until the attempt has ended.
  const socket = connect({ path: pinned });
  const release = (): void => {
    socket.off('connect', release).off('close', release);
    closeSync(descriptor);
  };
  return socket.on('connect', release).on('close', release);
}

/** Without a file, the attempt to connect says what is wrong. */
function fileAt(path: string): string | null {
  try {
    const { dev, ino } = statSync(path, { bigint: true });
    return `${dev}:${ino}`;
  } catch {
    return null;
  }
}
