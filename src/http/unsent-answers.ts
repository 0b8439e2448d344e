import type { Socket } from 'node:net';
import type { Writable } from 'node:stream';
import type { Shares } from './caller/shares.ts';
import { BodyClaim } from './body-claim.ts';
import type { Connection, HttpResponse } from './connection.ts';
import { Http2Response } from './http2-messages.ts';
import { LARGE_ANSWER } from './large-answers.ts';

/** Bytes of a large answer that are written at a time. TLS keeps a copy of whatever it is given. */
const PIECE = 32 * 1024;
/** Milliseconds for which the reader of a large answer may take nothing of it. */
const STALL_MS = 120_000;
/**
 * The most that one answer counts as, in parts of its peer's share. An answer can be larger than the whole share, and
 * two of them must still leave room for small calls.
 */
const LARGEST_PART = 3 / 8;

interface Readers {
  count: number;
  readonly claim: BodyClaim;
}

/** Counts answers against the share of their peer until they have left, since a client can ask and never read. */
export class UnsentAnswers {
  readonly #shares: Shares;
  readonly #largest: number;
  /** Those who read a large answer, by peer: they hold one copy together. */
  readonly #readers = new WeakMap<Uint8Array, Map<string, Readers>>();

  /** @param peerShare the part of `shares` that one peer may hold */
  constructor(shares: Shares, peerShare: number) {
    this.#shares = shares;
    this.#largest = Math.floor(shares.usage.limit * peerShare * LARGEST_PART);
  }

  /** Returns a function that frees the reserved bytes, and may be called twice. Returns null if the peer's share is full. */
  hold({ peerKey, attested }: Connection, body: string | Uint8Array): (() => void) | null {
    const own = new BodyClaim(this.#shares, peerKey, attested);
    if (typeof body === 'string' || body.length < LARGE_ANSWER)
      return own.add(body.length) ? () => own.release() : null;
    if (!own.add(PIECE)) return null;
    const byPeer = this.#readers.get(body) ?? new Map<string, Readers>();
    const readers = byPeer.get(own.sender) ?? { count: 0, claim: new BodyClaim(this.#shares, peerKey, attested) };
    if (readers.count === 0 && !readers.claim.add(Math.min(body.length, this.#largest))) {
      own.release();
      return null;
    }
    readers.count++;
    this.#readers.set(body, byPeer.set(own.sender, readers));
    let isHeld = true;
    return () => {
      if (!isHeld) return;
      isHeld = false;
      own.release();
      if (--readers.count > 0) return;
      readers.claim.release();
      byPeer.delete(own.sender);
    };
  }
}

/** Callbacks to run when an HTTP/1.1 connection ends. */
const waiting = new WeakMap<Socket, Set<() => void>>();

/** Calls `ended` once, when the response is over. Node tells a pipelined response nothing when its connection closes. */
export function whenClosed(response: HttpResponse, ended: () => void): void {
  if (response.destroyed) return ended();
  if (response instanceof Http2Response) return response.once('close', ended);
  const { socket } = response.req;
  if (socket.destroyed) return ended();
  const all = waiting.get(socket) ?? new Set();
  if (!waiting.has(socket)) {
    waiting.set(socket, all);
    socket.once('close', () => all.forEach((each) => each()));
  }
  const once = (): void => {
    if (all.delete(once)) ended();
  };
  all.add(once);
  response.once('close', once);
}

/** The pieces of a large answer. A reader that does not come for the next one in time loses its response. */
export function* piecesOf(body: Uint8Array, response: HttpResponse, size = PIECE): Generator<Uint8Array, void> {
  const stalled = setTimeout(() => response.destroy(), STALL_MS).unref();
  whenClosed(response, () => clearTimeout(stalled));
  for (let at = 0; at < body.length; at += size) {
    yield body.subarray(at, at + size);
    stalled.refresh();
  }
}

/** Writes a large answer no faster than its client reads, and ends `target`, which belongs to `response`. */
export function writeInPieces(response: HttpResponse, target: Writable, body: Uint8Array, sent?: () => void): void {
  writePieces(target, piecesOf(body, response), () => target.end(sent));
}

/** Writes each piece once the one before it has left. `end` is not called if `target` breaks. */
export function writePieces(target: Writable, pieces: Iterator<Uint8Array, void>, end: () => void): void {
  const next = (error?: Error | null): void => {
    if (error instanceof Error || target.destroyed || target.writableEnded) return;
    const piece = pieces.next();
    if (piece.done === true) end();
    else target.write(piece.value, next);
  };
  next();
}
