import type { ServerResponse } from 'node:http';
import { pipeline, type Readable } from 'node:stream';
import { latin1 } from '../lib/encoding/bytes.ts';
import { type NodeResponse, nodeResponse } from './connection.ts';
import type { Exchange } from './exchange.ts';
import { Http2Answers } from './http2-answer.ts';
import { Http2Response } from './http2-messages.ts';
import { LARGE_ANSWER } from './large-answers.ts';
import { encodePrpcErrorJson } from './prpc/encode-error.ts';
import { piecesOf, type UnsentAnswers, whenClosed, writeInPieces, writePieces } from './unsent-answers.ts';

/** Security headers of every answer (notes/prpc.md section 10). */
const SECURITY_HEADERS: Readonly<Record<string, string>> = {
  'X-Content-Type-Options': 'nosniff',
  'X-Frame-Options': 'SAMEORIGIN',
  'Permissions-Policy': 'interest-cohort=()',
};

/** ASCII text, whose length is its size in bytes, or bytes. */
export type Body = string | Uint8Array;

/** Largest body in bytes that is copied to send it together with its headers. */
const ONE_PIECE = 16 * 1024;

/** A body of which nearly all is the same for a crowd of callers. */
export interface SharedBody {
  readonly shared: Uint8Array;
  /** ASCII text that follows it. */
  readonly own: string;
}

/** Node's TLS keeps room for a connection's largest write until it closes. This many bytes fit into the room of the handshake. */
const CROWD_PIECE = 8 * 1024;

const NO_ROOM_FOR_ANSWER = 'too many answers are unread';

/** Writes answers with the common headers, and with Content-Length: only streams are chunked. */
export class Responder {
  readonly unsent: UnsentAnswers;
  readonly #common: Readonly<Record<string, string>>;
  readonly #http2: Http2Answers;
  /** Flat header lists by content type, without the length; built once per type. */
  readonly #flat = new Map<string, readonly string[]>();

  constructor(headers: Readonly<Record<string, string>>, unsent: UnsentAnswers) {
    this.unsent = unsent;
    this.#common = { ...SECURITY_HEADERS, ...headers };
    this.#http2 = new Http2Answers(this.#common, unsent);
  }

  /**
   * Answers a request. A string `content` must be ASCII. For HEAD the headers are those of GET and the body is left out.
   * Does nothing when the client has gone or an answer was begun. `sent` runs when the answer has been handed to the
   * kernel, or never. Never throws: an answer that cannot be written ends the request.
   */
  send(
    exchange: Exchange,
    status: number,
    contentType: string,
    content: Body,
    extra?: Readonly<Record<string, string>>,
    sent?: () => void,
  ): void {
    const { response } = exchange;
    if (response.destroyed || response.headersSent) return;
    try {
      const body =
        typeof content === 'string' && content.length >= LARGE_ANSWER ? Buffer.from(content, 'latin1') : content;
      if (response instanceof Http2Response) {
        const headers = { 'content-type': contentType, 'content-length': String(body.length), ...extra };
        this.#http2.send(response, exchange.connection, status, headers, body, { sent });
      } else if (this.#hasRoom(exchange, response, body))
        this.#sendHttp1(exchange, response, status, contentType, body, extra, sent);
      else this.#refuse(exchange, response);
    } catch {
      response.destroy();
    }
  }

  /** As `send`. Over HTTP/1.1, where each caller has a connection, it makes no copy of the shared part. */
  sendShared(
    exchange: Exchange,
    status: number,
    contentType: string,
    { shared, own }: SharedBody,
    extra?: Readonly<Record<string, string>>,
  ): void {
    const { response } = exchange;
    if (response instanceof Http2Response || response.req.method === 'HEAD')
      return this.send(exchange, status, contentType, Buffer.concat([shared, Buffer.from(own)]), extra);
    if (response.destroyed || response.headersSent) return;
    try {
      if (!this.#hasRoom(exchange, response, shared)) return this.#refuse(exchange, response);
      this.#writeHead(exchange, response, status, contentType, shared.length + own.length, extra);
      writePieces(response, piecesOf(shared, response, CROWD_PIECE), () => response.end(own, 'latin1'));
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
    const target = this.prepare(exchange);
    const headers = { 'Content-Type': contentType };
    if (response instanceof Http2Response) response.compatible.writeHead(status, headers);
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
      target.end();
      return;
    }
    // A body that breaks off breaks off the answer, so that the client does not take it for complete.
    pipeline(body, target, () => undefined);
  }

  /** As `send` with status 200, for HTTP/2 only. */
  sendWithTrailers(
    { response, connection }: Exchange,
    headers: Readonly<Record<string, string>>,
    body: Uint8Array,
    trailers: Readonly<Record<string, string>>,
  ): void {
    try {
      this.#http2.send(response as Http2Response, connection, 200, headers, body, { trailers });
    } catch {
      response.destroy();
    }
  }

  /** Node's response with the common headers, for other code to write. */
  prepare({ response, connection }: Exchange): NodeResponse {
    const target = nodeResponse(response);
    for (const [name, value] of Object.entries(this.#common)) target.setHeader(name, value);
    if (!(response instanceof Http2Response) && connection.draining === true) response.shouldKeepAlive = false;
    return target;
  }

  /** One small answer is part of what a connection costs, and connections are counted. So a refusal always fits. */
  #hasRoom({ connection }: Exchange, response: ServerResponse, body: Body): boolean {
    if (body.length <= ONE_PIECE && response.socket !== null) return true;
    const release = this.unsent.hold(connection, body);
    if (release !== null) whenClosed(response, release);
    return release !== null;
  }

  #refuse(exchange: Exchange, response: ServerResponse): void {
    const refusal = encodePrpcErrorJson(NO_ROOM_FOR_ANSWER, 'RESOURCE_EXHAUSTED');
    this.#sendHttp1(exchange, response, 429, 'application/json', refusal, { 'Retry-After': '1' }, undefined);
  }

  #writeHead(
    exchange: Exchange,
    response: ServerResponse,
    status: number,
    contentType: string,
    length: number,
    extra: Readonly<Record<string, string>> | undefined,
  ): void {
    const headers = this.#flatHeaders(contentType).slice();
    headers.push('Content-Length', String(length));
    if (extra !== undefined) for (const [name, value] of Object.entries(extra)) headers.push(name, value);
    if (exchange.connection.draining === true) response.shouldKeepAlive = false;
    response.writeHead(status, headers);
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
    this.#writeHead(exchange, response, status, contentType, body.length, extra);
    // Node sends headers and body in one piece if both are text. In Latin-1 every byte is one character.
    if (typeof body === 'string') response.end(body, 'latin1', sent);
    else if (body.length <= ONE_PIECE) response.end(latin1(body), 'latin1', sent);
    else if (body.length < LARGE_ANSWER || response.req.method === 'HEAD') response.end(body, sent);
    else writeInPieces(response, response, body, sent);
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
