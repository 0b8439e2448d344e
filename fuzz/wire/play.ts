import { connect, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { setImmediate as turn } from 'node:timers/promises';
import type { Door } from './kinds.ts';

export type Protocol = 'http1' | 'http2';

/** Milliseconds to wait for the first byte of an answer, and for more after the last one. */
const FIRST_MS = 400;
const QUIET_MS = 25;
/** Bytes of an answer that are examined. */
const MAX_ANSWER = 65_536;
/** Most pieces an input is split into; the last one holds the rest. */
const MAX_PIECES = 64;

/**
 * An input is one byte that says how to send it, followed by the bytes to send. The lower half of the first byte
 * selects the size of the pieces, each written separately; the next two bits select how the client leaves.
 */
const PIECES = [Infinity, 1, 3, 9, 24, 33, 100, 1000, 16_384] as const;
const LEAVINGS = ['answered', 'half-closed', 'reset', 'deaf'] as const;

export interface Delivery {
  readonly piece: number;
  /**
   * `answered`: when no more data arrives; `half-closed`: the same, after closing its own side; `reset`: at once;
   * `deaf`: like `answered`, but without reading.
   */
  readonly leaves: (typeof LEAVINGS)[number];
  readonly bytes: Uint8Array;
}

export function deliveryOf(input: Uint8Array): Delivery {
  const how = input[0] ?? 0;
  return {
    piece: PIECES[(how & 0x0f) % PIECES.length] ?? Infinity,
    leaves: LEAVINGS[(how >> 4) & 3] ?? 'answered',
    bytes: input.subarray(1),
  };
}

/** The input that sends `bytes` in one piece and waits for the answer. */
export function plainly(bytes: Uint8Array): Uint8Array {
  return Buffer.concat([Uint8Array.of(0), bytes]);
}

export interface Play {
  readonly door: Door;
  readonly secure: boolean;
  readonly protocol: Protocol;
}

/**
 * Sends one input on its own connection. Returns the answer received until the client left, '' for none. Never rejects.
 */
export async function play(
  input: Uint8Array,
  { door, secure, protocol }: Play,
  enough: (answer: Buffer) => boolean = () => false,
  firstMs = FIRST_MS,
): Promise<Buffer> {
  const { piece, leaves, bytes } = deliveryOf(input);
  const socket = secure
    ? connectTls({ ...door, rejectUnauthorized: false, ALPNProtocols: [protocol === 'http2' ? 'h2' : 'http/1.1'] })
    : connect({ ...door, noDelay: true });
  const answer = leaves === 'deaf' ? silence(socket, firstMs) : listen(socket, enough, firstMs);
  if (await connected(socket, secure)) {
    await send(socket, bytes, piece);
    if (leaves === 'half-closed') socket.end();
    if (leaves === 'reset') reset(socket, secure || 'path' in door);
  }
  const heard = await answer;
  leave(socket);
  return heard;
}

function connected(socket: Socket, secure: boolean): Promise<boolean> {
  return new Promise((resolve) => {
    socket.once(secure ? 'secureConnect' : 'connect', () => resolve(true)).once('close', () => resolve(false));
  });
}

/**
 * Waits until each piece has left the process before writing the next, so that the server is likely to receive them
 * separately.
 */
async function send(socket: Socket, bytes: Uint8Array, piece: number): Promise<void> {
  for (let at = 0, count = 1; at < bytes.length && !socket.destroyed; count++) {
    const end = count === MAX_PIECES ? bytes.length : Math.min(bytes.length, at + piece);
    socket.write(bytes.subarray(at, end));
    at = end;
    if (at < bytes.length) await turn();
  }
}

function listen(socket: Socket, enough: (answer: Buffer) => boolean, firstMs: number): Promise<Buffer> {
  return new Promise((resolve) => {
    let heard: Buffer = Buffer.alloc(0);
    const done = (): void => {
      clearTimeout(timer);
      resolve(heard);
    };
    let timer = setTimeout(done, firstMs);
    socket.on('data', (chunk: Buffer) => {
      if (heard.length < MAX_ANSWER) heard = Buffer.concat([heard, chunk]);
      clearTimeout(timer);
      if (enough(heard)) done();
      else timer = setTimeout(done, firstMs === FIRST_MS ? QUIET_MS : firstMs);
    });
    socket.on('error', ignore).once('end', done).once('close', done);
  });
}

function silence(socket: Socket, ms: number): Promise<Buffer> {
  socket.pause();
  return new Promise((resolve) => {
    const done = (): void => {
      clearTimeout(timer);
      resolve(Buffer.alloc(0));
    };
    const timer = setTimeout(done, ms);
    socket.on('error', ignore).once('close', done);
  });
}

/** Only TCP sockets can be reset. */
function reset(socket: Socket, plain: boolean): void {
  if (plain) leave(socket);
  else socket.resetAndDestroy();
}

function leave(socket: Socket): void {
  if (!socket.destroyed) socket.destroy();
}

function ignore(): void {
  // A connection broken off by the server counts as an answer.
}
