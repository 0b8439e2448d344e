// The connections to unix sockets. All clients of a process take the idle ones in turn, and those keep no process alive.
import { closeSync, openSync, statSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
// The global timers are those that an application's tests replace.
import { clearTimeout, setTimeout } from 'node:timers';

/** An agent has 4,096 places for all its callers. */
const MAX_IDLE = 16;
/** An agent closes a connection after 10 idle seconds. */
const IDLE_MS = 5_000;
/** Linux's flag for a descriptor that only names a file. Node has no constant for it. */
const O_PATH = 0o10000000;

/** The newest is last. */
const idle: SocketConnection[] = [];

export interface Listener {
  readonly onBytes: (bytes: Buffer) => void;
  /** @param cause null if the agent has closed the connection */
  readonly onEnd: (cause: Error | null) => void;
}

/** Carries one request at a time. */
export class SocketConnection {
  readonly #socket: Socket;
  readonly #path: string;
  /** The device and the inode that it is known to lead to. Without them, it is not kept. */
  readonly #file: string | null;
  #listener: Listener | null = null;
  #idleTimer: NodeJS.Timeout | undefined;

  /** Connections are kept by their file, because a path may come to name the socket of another application. */
  static to(path: string, mayReuse: boolean): SocketConnection {
    const file = mayReuse && process.platform === 'linux' ? fileAt(path) : null;
    const at = idle.findLastIndex((each) => each.#file === file && each.#path === path);
    const [kept] = at < 0 ? [] : idle.splice(at, 1);
    if (kept !== undefined) return kept;
    const pinned = file === null ? null : connectToFile(path, file);
    return new SocketConnection(pinned ?? connect({ path }), path, pinned && file);
  }

  private constructor(socket: Socket, path: string, file: string | null) {
    this.#socket = socket;
    this.#path = path;
    this.#file = file;
    const ended = (cause: Error | null): void => (this.#listener === null ? this.close() : this.#listener.onEnd(cause));
    socket.on('data', (bytes: Buffer) => (this.#listener === null ? this.close() : this.#listener.onBytes(bytes)));
    socket.on('end', () => ended(null)).on('error', ended);
  }

  get mayBeKept(): boolean {
    return this.#file !== null;
  }

  send(request: string, listener: Listener): void {
    clearTimeout(this.#idleTimer);
    this.#listener = listener;
    this.#socket.ref().write(request);
  }

  /** Call it only after the whole response. */
  keep(): void {
    // An agent may refuse a request before it has read all of it.
    if (!this.mayBeKept || this.#socket.writableLength > 0) return this.close();
    this.#listener = null;
    this.#socket.unref();
    this.#idleTimer = setTimeout(() => this.close(), IDLE_MS).unref();
    if (idle.push(this) > MAX_IDLE) idle[0]?.close();
  }

  close(): void {
    clearTimeout(this.#idleTimer);
    this.#listener = null;
    if (idle.includes(this)) idle.splice(idle.indexOf(this), 1);
    this.#socket.destroy();
  }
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
