// Keeps connections by the file that they have reached, because a path may come to name the socket of another application.
import { closeSync, openSync, statSync } from 'node:fs';
import { Agent, type ClientRequest, request as httpRequest, type RequestOptions } from 'node:http';
import { connect, type Socket } from 'node:net';

/** Linux's flag for a descriptor that only names a file. Node has no constant for it. */
const O_PATH = 0o10000000;

interface SocketOptions extends RequestOptions {
  readonly socketPath: string;
  /** The device and the inode that the path had when the call began. */
  readonly socketFile?: string | undefined;
}

export class SocketAgent extends Agent {
  /** The connections that are known to lead to their file. No other one is kept. */
  readonly #known = new WeakSet<Socket>();

  request(options: SocketOptions): ClientRequest {
    const socketFile = process.platform === 'linux' ? fileAt(options.socketPath) : undefined;
    const withFile: SocketOptions = { ...options, socketFile, agent: socketFile !== undefined && this };
    const request = httpRequest(withFile);
    return request.once('response', ({ socket }) => {
      if (!this.#known.has(socket)) request.shouldKeepAlive = false;
    });
  }

  override getName({ socketFile, socketPath }: SocketOptions): string {
    return `${socketFile}:${socketPath}`;
  }

  override createConnection({ socketFile, socketPath }: SocketOptions): Socket {
    const socket = connectToFile(socketPath, socketFile);
    if (socket === undefined) return connect({ path: socketPath });
    this.#known.add(socket);
    return socket;
  }
}

/** Connects through a descriptor, which no change of the path can redirect. undefined if that does not lead to `file`. */
function connectToFile(path: string, file: string | undefined): Socket | undefined {
  let descriptor: number;
  try {
    descriptor = openSync(path, O_PATH);
  } catch {
    return undefined;
  }
  const pinned = `/proc/self/fd/${descriptor}`;
  if (fileAt(pinned) !== file) {
    closeSync(descriptor);
    return undefined;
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
function fileAt(path: string): string | undefined {
  try {
    const { dev, ino } = statSync(path, { bigint: true });
    return `${dev}:${ino}`;
  } catch {
    return undefined;
  }
}
