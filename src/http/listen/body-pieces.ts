import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Readable } from 'node:stream';

/** A body may come in this many pieces, and in one more for each `BYTES_PER_PIECE` of it. */
const FREE_PIECES = 512;
const BYTES_PER_PIECE = 64;
/** An HTTP/2 frame is a view of all that was read with it. It is copied if it would keep this many times its size alive. */
const MAX_RETAINED = 8;

const isAllowed = (pieces: number, bytes: number): boolean => pieces <= FREE_PIECES + bytes / BYTES_PER_PIECE;

/**
 * Destroys the connection of a body that comes in tiny chunks, frames or TLS records. Each costs Node 400 bytes and
 * microseconds, which no limit on sizes sees. They are counted where Node delivers them, because nobody may be reading.
 */
export function limitPieces(body: Readable, connection: { destroy(): void }): void {
  const push = body.push.bind(body);
  // The frames of a connection's first read are there before Node announces their stream.
  let bytes = body.readableLength;
  let pieces = bytes === 0 ? 0 : (Reflect.get(body, 'readableBuffer') as ArrayLike<unknown>).length;
  if (!isAllowed(pieces, bytes)) connection.destroy();
  body.push = (piece: Buffer | null): boolean => {
    if (piece === null || ++pieces === 1) return push(piece);
    bytes += piece.length;
    if (isAllowed(pieces, bytes))
      return push(piece.buffer.byteLength > piece.length * MAX_RETAINED ? new Uint8Array(piece) : piece);
    // Neither the rest nor the end of the body arrives, or a handler would take a part for the whole.
    body.push = () => false;
    connection.destroy();
    return false;
  };
}

export function limitHttp1Pieces(request: IncomingMessage, response: ServerResponse): void {
  const { 'transfer-encoding': encoding, 'content-length': length = 0 } = request.headers;
  if (encoding === undefined && Number(length) <= FREE_PIECES) return;
  limitPieces(request, request.socket);
  // After the answer, Node discards a body without delivering it, unless reading has begun.
  request.read(0);
  response.once('finish', () => request.resume());
}
