import type { IncomingMessage, ServerResponse } from 'node:http';
import { constants, type ServerHttp2Stream } from 'node:http2';
import type { Readable } from 'node:stream';
import { perObject } from '../../lib/async/per-object.ts';
import type { Log } from '../../lib/log/log.ts';
import { Shares } from '../caller/shares.ts';
import type { Connection } from '../connection.ts';
import { whenClosed } from '../unsent-answers.ts';
import type { ListenLimits } from './listener.ts';

/** Bytes. A smaller piece costs more CPU than its content. */
const SMALL = 256;
/** Small pieces that each body may have, whatever other clients send. */
const FREE_PIECES = 16;
/** Bytes that Node needs to keep a piece, beside its content. */
const PIECE_OVERHEAD = 512;
/** Each connection has this much, so that strangers keep out no caller whose evidence is being verified. */
const FREE = { bytes: 128 * 1024, streams: 4 };
const WARN_EVERY_MS = 60_000;

type AtEnd = (release: () => void) => void;

/**
 * Charges peers for what a handler's limits do not see: the CPU for small chunks, frames and TLS records, the memory of
 * those that nobody reads yet, and open streams. A limit for each body or connection would multiply with their number.
 */
export class FloodLimits {
  readonly #limits: ListenLimits;
  readonly #log: Pick<Log, 'warn'> | undefined;
  readonly #unread: Shares;
  readonly #streams: Shares;
  readonly #freeOf = perObject<Connection, typeof FREE>(() => ({ ...FREE }));
  readonly #closed: (() => void)[] = [];
  #second: { readonly at: number; readonly small: Shares } | undefined;
  #warnedAt = -Infinity;

  constructor(limits: ListenLimits, log?: Pick<Log, 'warn'>) {
    this.#limits = limits;
    this.#log = log;
    this.#unread = new Shares(limits.unreadBytes, limits.peerShare);
    this.#streams = new Shares(limits.openStreams, limits.peerShare);
  }

  limitHttp1(request: IncomingMessage, response: ServerResponse, connection: Connection): void {
    const { 'transfer-encoding': encoding, 'content-length': length = 0 } = request.headers;
    if (encoding === undefined && Number(length) <= SMALL) return;
    const { socket } = request;
    this.#limit(
      request,
      connection,
      (release) => whenClosed(response, release),
      () => socket.destroy(),
    );
    // After the answer, Node discards a body without delivering it, unless reading has begun.
    request.read(0);
    response.once('finish', () => request.resume());
  }

  /** Destroys the session if there is no room for this stream. */
  limitHttp2(stream: ServerHttp2Stream, connection: Connection): void {
    const { peerKey, attested } = connection;
    const free = this.#freeOf(connection);
    const close = (): void => stream.session?.destroy(new Error('flood'), constants.NGHTTP2_ENHANCE_YOUR_CALM);
    const isFree = free.streams > 0;
    if (isFree) free.streams--;
    else if (!this.#streams.take(peerKey, attested, 1)) {
      this.#warn(peerKey, 'too many open streams');
      return close();
    }
    const giveBack = (): void => (isFree ? void free.streams++ : this.#streams.giveBack(peerKey, attested, 1));
    // Node frees a closed stream only after it has read from all connections.
    stream.on('close', () => {
      if (this.#closed.push(giveBack) === 1) setImmediate(() => this.#closed.splice(0).forEach((each) => each()));
    });
    this.#limit(stream, connection, (release) => stream.on('close', release), close);
  }

  #limit(body: Readable, connection: Connection, atEnd: AtEnd, close: () => void): void {
    const { peerKey, attested } = connection;
    const push = body.push.bind(body);
    let small = 0;
    let hold: ((bytes: number) => boolean) | undefined;
    const refuse = (reason: string): false => {
      // Neither the rest nor the end of the body arrives, or a handler would take a part for the whole.
      body.push = () => false;
      this.#warn(peerKey, reason);
      close();
      return false;
    };
    const admit = ({ length }: Uint8Array): boolean => {
      if (length < SMALL && ++small > FREE_PIECES && !this.#smallPieces().take(peerKey, attested, 1))
        return refuse('too many small pieces of request bodies');
      if (body.readableFlowing === true) return true;
      hold ??= this.#holder(body, connection, atEnd);
      return hold(length + PIECE_OVERHEAD) || refuse('too many request bodies wait to be read');
    };
    // A piece that waits is copied, because an HTTP/2 frame is a view of all that was read with it.
    body.push = (piece: Buffer | null): boolean =>
      piece === null ? push(null) : admit(piece) && push(body.readableFlowing === true ? piece : new Uint8Array(piece));
    // The frames of a connection's first read are there before Node announces their stream.
    if (body.readableLength > 0) Array.from(Reflect.get(body, 'readableBuffer') as Iterable<Buffer>).every(admit);
  }

  /** Returns a function that claims room for a piece, until the body has been read or its request is over. */
  #holder(body: Readable, connection: Connection, atEnd: AtEnd): (bytes: number) => boolean {
    const { peerKey, attested } = connection;
    const free = this.#freeOf(connection);
    let [own, shared, isOver] = [0, 0, false];
    const release = (): void => {
      free.bytes += own;
      if (shared > 0) this.#unread.giveBack(peerKey, attested, shared);
      own = shared = 0;
    };
    atEnd(() => {
      isOver = true;
      release();
    });
    return (bytes) => {
      if (isOver) return true;
      if (body.readableLength === 0) release();
      if (bytes <= free.bytes) {
        free.bytes -= bytes;
        own += bytes;
      } else if (this.#unread.take(peerKey, attested, bytes)) shared += bytes;
      else return false;
      return true;
    };
  }

  #smallPieces(): Shares {
    const at = performance.now();
    if (this.#second === undefined || at - this.#second.at >= 1_000)
      this.#second = { at, small: new Shares(this.#limits.smallPiecesPerSecond, this.#limits.peerShare) };
    return this.#second.small;
  }

  #warn(peer: string, reason: string): void {
    if (performance.now() - this.#warnedAt < WARN_EVERY_MS) return;
    this.#warnedAt = performance.now();
    this.#log?.warn({ peer }, `a connection was closed: ${reason}`);
  }
}
