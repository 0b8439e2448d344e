import type { Socket } from 'node:net';

/** First bytes of an HTTP/2 client with prior knowledge (RFC 9113 section 3.4), 24 bytes. */
export const PREFACE: Buffer = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n', 'latin1');
export const FRAME_HEADER_BYTES = 9;

/**
 * Tells HTTP/1.1 from cleartext HTTP/2 by the first bytes, at most 24, and puts them back. The socket must be paused,
 * and is still paused when `found` is called. Nothing happens if the client leaves first; a client that sends nothing
 * for `timeoutMs` milliseconds is disconnected.
 * @param needsMore true while the caller wants more of the first bytes of an HTTP/2 client
 */
export function detectProtocol(
  socket: Socket,
  timeoutMs: number,
  needsMore: (seen: Buffer) => boolean,
  found: (protocol: 'h1' | 'h2', seen: Buffer) => void,
): void {
  const undecided = (seen: Buffer): boolean =>
    mayStartWith(seen, PREFACE) && (seen.length < PREFACE.length || needsMore(seen));
  awaitBytes(socket, timeoutMs, undecided, (seen) => found(mayStartWith(seen, PREFACE) ? 'h2' : 'h1', seen));
}

/** True when `bytes` agree with `signature` as far as both go. */
export function mayStartWith(bytes: Buffer, signature: Buffer): boolean {
  const length = Math.min(bytes.length, signature.length);
  return bytes.compare(signature, 0, length, 0, length) === 0;
}

/** Waits until `tooFew` is false, under the same conditions. */
export function awaitBytes(
  socket: Socket,
  timeoutMs: number,
  tooFew: (seen: Buffer) => boolean,
  enough: (seen: Buffer) => void,
): void {
  let seen: Buffer = Buffer.alloc(0);
  const timer = setTimeout(() => socket.destroy(), timeoutMs);
  const forget = (): void => {
    clearTimeout(timer);
    socket.off('data', look).off('end', giveUp).off('close', forget);
  };
  const giveUp = (): void => {
    forget();
    socket.destroy();
  };
  const look = (chunk: Buffer): void => {
    seen = seen.length === 0 ? chunk : Buffer.concat([seen, chunk]);
    if (tooFew(seen)) return;
    forget();
    socket.pause();
    socket.unshift(seen);
    enough(seen);
  };
  socket.on('data', look).on('end', giveUp).on('close', forget);
  socket.resume();
}
