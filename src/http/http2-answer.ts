import { EventEmitter } from 'node:events';
import { constants, type ServerHttp2Stream } from 'node:http2';
import type { Connection } from './connection.ts';
import { type Http2Response, ignore } from './http2-messages.ts';
import { LARGE_ANSWER } from './large-answers.ts';
import { type UnsentAnswers, writeInPieces } from './unsent-answers.ts';

type Headers = Readonly<Record<string, string>>;

/** Milliseconds between two checks whether an answer has left, and the number of checks. */
const UPLOAD_GRACE_MS = 50;
const UPLOAD_GRACES = 100;

/** Writes whole answers to HTTP/2 streams. It throws when Node refuses the answer. */
export class Http2Answers {
  readonly #common: Headers;
  readonly #unsent: UnsentAnswers;

  /** @param common headers of every answer */
  constructor(common: Headers, unsent: UnsentAnswers) {
    this.#unsent = unsent;
    this.#common = lowerCase(common);
  }

  /** `sent` runs when the answer has been handed to the kernel, or never */
  send(
    response: Http2Response,
    connection: Connection,
    status: number,
    headers: Headers,
    body: string | Uint8Array,
    { sent, trailers }: { readonly sent?: (() => void) | undefined; readonly trailers?: Headers },
  ): void {
    const { stream } = response;
    if (!this.#claim(connection, stream, body)) return;
    stream.once('finish', () => {
      stopUpload(stream);
      sent?.();
    });
    if (trailers !== undefined) stream.on('wantTrailers', () => stream.sendTrailers(trailers));
    stream.respond(
      { ':status': status, ...response.headers, ...this.#common, ...lowerCase(headers) },
      { endStream: response.req.method === 'HEAD' || body.length === 0, waitForTrailers: trailers !== undefined },
    );
    if (!stream.writableEnded) end(response, body);
  }

  /**
   * A client can request many answers on one connection and read none, so unread answers count against the budget.
   * Returns false when the stream takes no answer.
   */
  #claim(connection: Connection, stream: ServerHttp2Stream, body: string | Uint8Array): boolean {
    if (stream.destroyed || stream.closed) return false;
    // Discards the rest of the request. Also without a body: Node resets a stream that nobody has read.
    stream.resume();
    const release = this.#unsent.hold(connection, body);
    if (release === null) {
      stream.close(constants.NGHTTP2_ENHANCE_YOUR_CALM);
      return false;
    }
    stream.on('close', () => {
      release();
      dropListeners(stream);
    });
    return true;
  }
}

function end(response: Http2Response, body: string | Uint8Array): void {
  if (typeof body === 'string' || body.length < LARGE_ANSWER) response.stream.end(body);
  else writeInPieces(response, response.stream, body);
}

function lowerCase(headers: Headers): Headers {
  const lower: Record<string, string> = {};
  for (const [name, value] of Object.entries(headers)) lower[name.toLowerCase()] = value;
  return lower;
}

/**
 * A closed HTTP/2 stream stays in memory until the next full garbage collection, because of its native handle. Through
 * its listeners the whole call would stay too, and be copied into the old generation.
 */
function dropListeners(stream: ServerHttp2Stream): void {
  const { removeAllListeners } = EventEmitter.prototype;
  // While Node's own listener for removals is there, the others are removed one by one.
  removeAllListeners.call(stream, 'removeListener');
  removeAllListeners.call(stream).on('error', ignore);
}

/**
 * Asks a client that still sends its request after the answer to stop, but only once the whole answer has left (RFC
 * 9113 section 8.1): clients drop an answer whose stream is reset before END_STREAM. Until then, the request's data is
 * discarded.
 */
function stopUpload(stream: ServerHttp2Stream): void {
  if (stream.destroyed || stream.readableEnded || stream.endAfterHeaders) return;
  let left = UPLOAD_GRACES;
  const timer = setTimeout(() => {
    left--;
    if (stream.state.localClose === 1 || left === 0) stream.close(constants.NGHTTP2_NO_ERROR);
    else timer.refresh();
  }, UPLOAD_GRACE_MS);
  stream.once('close', () => clearTimeout(timer));
}
