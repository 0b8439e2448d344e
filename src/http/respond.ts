import { EventEmitter } from 'node:events';
import { Http2ServerResponse, constants } from 'node:http2';
import type { ServerHttp2Stream } from 'node:http2';
import type { OutgoingHttpHeaders, ServerResponse } from 'node:http';
import { pipeline, type Readable } from 'node:stream';
import type { Shares } from '../caller/shares.js';
import { REQUEST_ID } from '../log/trace.js';
import { BodyClaim } from './body-claim.js';
import type { HttpRequest } from './connection.js';
import type { Exchange } from './exchange.js';

/** Security headers of every answer (spec/prpc.md section 10). */
const SECURITY_HEADERS: Readonly<Record<string, string>> = {
  'X-Content-Type-Options': 'nosniff',
  'X-Frame-Options': 'SAMEORIGIN',
  'Permissions-Policy': 'interest-cohort=()',
};

const GRPC_OK = { 'grpc-status': '0' };
const WITH_TRAILERS = { waitForTrailers: true, sendDate: false };
const [NODE_MAJOR = 0, NODE_MINOR = 0] = process.versions.node.split('.').map(Number);
/** From 24.7 on Node takes HTTP/2 headers as a flat list, which it does not copy for each stream. */
const TAKES_HEADER_LIST = NODE_MAJOR > 24 || (NODE_MAJOR === 24 && NODE_MINOR >= 7);

/** ASCII text, whose length is its size in bytes, or bytes. */
export type Body = string | Uint8Array;

/** Largest body in bytes that is copied to send it together with its headers. */
const ONE_PIECE = 16 * 1024;

/** Writes answers with the common headers, and with Content-Length: only streams are chunked. */
export class Responder {
  readonly #common: Readonly<Record<string, string>>;
  readonly #grpc: OutgoingHttpHeaders;
  readonly #grpcList: OutgoingHttpHeaders | string[];
  readonly #bytes: Shares;
  /** Flat header lists by content type, without the length; built once per type. */
  readonly #flat = new Map<string, readonly string[]>();

  /** @param bytes budget for bodies in memory, see BodyLimits */
  constructor(headers: Readonly<Record<string, string>>, bytes: Shares) {
    this.#bytes = bytes;
    this.#common = { ...SECURITY_HEADERS, ...headers };
    // The other security headers are for documents, and browsers show no gRPC answer as one.
    this.#grpc = { 'X-Content-Type-Options': 'nosniff', ...headers, 'content-type': 'application/grpc+proto' };
    const list = Object.entries(this.#grpc).flatMap(([name, value]) => [name.toLowerCase(), String(value)]);
    this.#grpcList = TAKES_HEADER_LIST ? [':status', '200', ...list] : this.#grpc;
  }

  /**
   * Answers a request. A string `body` must be ASCII. For HEAD the headers are those of GET and the body is left out.
   * Does nothing when the client has gone or an answer was begun. `sent` runs when the answer has been handed to the
   * kernel, or never. Never throws: an answer that cannot be written ends the request.
   */
  send(
    exchange: Exchange,
    status: number,
    contentType: string,
    body: Body,
    extra?: Readonly<Record<string, string>>,
    sent?: () => void,
  ): void {
    const { response } = exchange;
    if (response.destroyed || response.headersSent) return;
    try {
      if (response instanceof Http2ServerResponse)
        this.#sendHttp2(exchange, response, status, contentType, body, extra, sent);
      else this.#sendHttp1(exchange, response, status, contentType, body, extra, sent);
    } catch {
      response.destroy();
    }
  }

  /**
   * Answers with a body of unknown length, no faster than the client reads. The body is destroyed when the client leaves,
   * and for HEAD at once.
   */
  stream(exchange: Exchange, status: number, contentType: string, body: Readable): void {
    const { request, response } = exchange;
    if (response.destroyed || response.headersSent) {
      body.destroy();
      return;
    }
    this.prepare(exchange);
    const headers = { 'Content-Type': contentType };
    if (response instanceof Http2ServerResponse) response.writeHead(status, headers);
    else {
      // Otherwise the headers would wait for the first byte of the body.
      response.writeHead(status, headers).flushHeaders();
      // Other clients half-close and still read. One that reads a stream has left then, and nothing may come to show it.
      const { socket } = response;
      const left = (): void => void response.destroy();
      socket?.once('end', left);
      response.once('close', () => socket?.off('end', left));
    }
    if (request.method === 'HEAD') {
      body.destroy();
      response.end();
      return;
    }
    // A body that breaks off breaks off the answer, so that the client does not take it for complete.
    pipeline(body, response, () => undefined);
  }

  /** Answers a gRPC call over HTTP/2 with one message in its envelope. Never throws. */
  sendGrpc(exchange: Exchange, message: Uint8Array): void {
    const response = exchange.response as Http2ServerResponse;
    const { stream } = response;
    if (stream.destroyed || !this.#claim(exchange, stream, message.length)) return;
    try {
      response.addTrailers(GRPC_OK);
      const headers = this.#grpcHeaders(exchange);
      stream.respond(headers === this.#grpc ? this.#grpcList : headers, WITH_TRAILERS);
      stream.end(message);
    } catch {
      response.destroy();
    }
  }

  /** Fails a gRPC call over HTTP/2 in the Trailers-Only form: clients retry no call that got headers (gRFC A6). */
  failGrpc(exchange: Exchange, status: Readonly<Record<string, string>>): void {
    const { request, response } = exchange;
    const { stream } = response as Http2ServerResponse;
    if (stream.destroyed || !this.#claim(exchange, stream, Object.values(status).join('').length)) return;
    try {
      stream.respond({ ...this.#grpcHeaders(exchange), ...status }, { endStream: true });
      stopUpload(stream, request);
    } catch {
      response.destroy();
    }
  }

  /** Answers written to the stream itself bypass the headers that the pipeline has set on the response. */
  #grpcHeaders({ response }: Exchange): OutgoingHttpHeaders {
    const id = response.getHeader(REQUEST_ID);
    return id === undefined ? this.#grpc : { ...this.#grpc, [REQUEST_ID]: id };
  }

  /** Sets the common headers on a response that other code writes. */
  prepare(exchange: Exchange): void {
    const { response } = exchange;
    for (const [name, value] of Object.entries(this.#common)) response.setHeader(name, value);
    if (!(response instanceof Http2ServerResponse) && exchange.connection.draining === true)
      response.shouldKeepAlive = false;
  }

  #sendHttp1(
    exchange: Exchange,
    response: ServerResponse,
    status: number,
    contentType: string,
    body: Body,
    extra: Readonly<Record<string, string>> | undefined,
    sent: (() => void) | undefined,
  ): void {
    const headers = this.#flatHeaders(contentType).slice();
    headers.push('Content-Length', String(body.length));
    if (extra !== undefined) for (const [name, value] of Object.entries(extra)) headers.push(name, value);
    if (exchange.connection.draining === true) response.shouldKeepAlive = false;
    response.writeHead(status, headers);
    // Node sends headers and body in one piece if both are text. In Latin-1 every byte is one character.
    if (typeof body === 'string') response.end(body, 'latin1', sent);
    else if (body.length <= ONE_PIECE) response.end(latin1Text(body), 'latin1', sent);
    else response.end(body, sent);
  }

  #sendHttp2(
    exchange: Exchange,
    response: Http2ServerResponse,
    status: number,
    contentType: string,
    body: Body,
    extra: Readonly<Record<string, string>> | undefined,
    sent: (() => void) | undefined,
  ): void {
    const headers: OutgoingHttpHeaders = {
      ...this.#common,
      'Content-Type': contentType,
      'Content-Length': body.length,
      ...extra,
    };
    const { stream } = response;
    if (stream.destroyed) return;
    if (!this.#claim(exchange, stream, body.length)) return;
    response.writeHead(status, headers);
    // The response itself emits 'finish' only after the client has closed its side too.
    stream.once('finish', () => {
      stopUpload(stream, exchange.request);
      sent?.();
    });
    if (exchange.request.method === 'HEAD') response.end();
    else response.end(body);
  }

  /** A client can request many answers on one connection and read none, so unread answers count against the budget. */
  #claim({ connection }: Exchange, stream: ServerHttp2Stream, bytes: number): boolean {
    const claim = new BodyClaim(this.#bytes, connection.peerKey, connection.attested);
    if (!claim.add(bytes)) {
      stream.close(constants.NGHTTP2_ENHANCE_YOUR_CALM);
      return false;
    }
    stream.on('close', () => {
      claim.release();
      dropListeners(stream);
    });
    return true;
  }

  #flatHeaders(contentType: string): readonly string[] {
    let flat = this.#flat.get(contentType);
    if (flat === undefined) {
      flat = [...Object.entries(this.#common).flat(), 'Content-Type', contentType];
      this.#flat.set(contentType, flat);
    }
    return flat;
  }
}

/**
 * A closed HTTP/2 stream stays in memory until the next full garbage collection, because of its native handle. Through
 * its listeners the whole call would stay too, and be copied into the old generation.
 */
function dropListeners(stream: ServerHttp2Stream): void {
  EventEmitter.prototype.removeAllListeners.call(stream).on('error', ignore);
}

const ignore = (): void => undefined;

function latin1Text({ buffer, byteOffset, length }: Uint8Array): string {
  return Buffer.from(buffer, byteOffset, length).toString('latin1');
}

/** Milliseconds between two checks whether an answer has left, and the number of checks. */
const UPLOAD_GRACE_MS = 50;
const UPLOAD_GRACES = 100;

/**
 * Asks a client that still sends its request after the answer to stop, but only once the whole answer has left (RFC
 * 9113 section 8.1): clients drop an answer whose stream is reset before END_STREAM. Until then, the request's data is
 * discarded.
 */
function stopUpload(stream: ServerHttp2Stream, request: HttpRequest): void {
  if (stream.destroyed || stream.endAfterHeaders || stream.readableEnded) return;
  request.resume();
  let left = UPLOAD_GRACES;
  const timer = setTimeout(() => {
    left--;
    if (stream.state.localClose === 1 || left === 0) stream.close(constants.NGHTTP2_NO_ERROR);
    else timer.refresh();
  }, UPLOAD_GRACE_MS);
  stream.once('close', () => clearTimeout(timer));
}
