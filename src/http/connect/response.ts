import { EventEmitter } from 'node:events';
import { Code, ConnectError } from '@connectrpc/connect';
import { compressionBrotli, compressionGzip } from '@connectrpc/connect-node';
import { LEAST_CLAIM } from '../body-claim.ts';
import { isHttp2 } from '../body.ts';
import type { NodeResponse } from '../connection.ts';
import { sharedCopy } from '../large-answers.ts';
import type { Responder } from '../respond.ts';
import { whenClosed } from '../unsent-answers.ts';
import type { ConnectCall } from './connect-call.ts';
import { grpcMessage, refuseMediaType, refuseVerb } from './refusals.ts';

export const COMPRESSIONS = [compressionGzip, compressionBrotli] as const;

type Fields = Record<string, string>;

/**
 * The response as the Connect adapter writes it. Its bytes count against the peer's share until they have left. Its
 * headers wait for the first message, because no gRPC client retries a call that got headers before its status (gRFC A6).
 */
export class AdapterResponse extends EventEmitter {
  /** With this, the adapter leaves the rest of a refused request alone. `Responder` bounds what is read of it. */
  readonly shouldKeepAlive = false;
  readonly #rpc: ConnectCall;
  readonly #responder: Responder;
  /** The body of a unary call, which is sent as a whole. It is null for a stream. */
  readonly #pieces: Uint8Array[] | null;
  #status = 200;
  #headers: Fields = {};
  #trailers: Fields | undefined;
  /** Node's response, once a stream has begun. */
  #stream: NodeResponse | null = null;
  #release: (() => void) | null = null;
  #isClosed = false;

  constructor(rpc: ConnectCall, responder: Responder) {
    super();
    const { request, response } = rpc.exchange;
    this.#rpc = rpc;
    this.#responder = responder;
    // Over HTTP/1.1, only a streamed body can have trailers.
    const isWhole = rpc.method.methodKind === 'unary' && (rpc.call.door !== 'grpc' || isHttp2(request));
    this.#pieces = isWhole ? [] : null;
    whenClosed(response, () => {
      this.#isClosed = true;
      rpc.end(false);
      if (isWhole) return;
      this.#release?.();
      this.emit('close');
      if (this.listenerCount('error') > 0) this.emit('error', this.errored);
    });
  }

  /** The adapter ends the call on this error, and prints every other one to the console. */
  get errored(): ConnectError | null {
    return this.#isClosed ? new ConnectError('the client has gone', Code.Canceled) : null;
  }

  writeHead(status: number, headers: Fields = {}): void {
    this.#status = status;
    this.#headers = headers;
    // gRPC demands this list with the refusal of an encoding, where the library omits it.
    if (this.#rpc.exchange.request.headers['grpc-encoding'] !== undefined)
      headers['grpc-accept-encoding'] ??= COMPRESSIONS.map(({ name }) => name).join();
  }

  /** Returns false if the adapter must wait for 'drain'. */
  write(bytes: Uint8Array): boolean {
    if (this.#pieces !== null) return this.#pieces.push(bytes) > 0;
    const { exchange } = this.#rpc;
    if (bytes.length > LEAST_CLAIM) {
      this.#release = this.#responder.unsent.hold(exchange.connection, bytes);
      if (this.#release === null) {
        exchange.response.destroy();
        return false;
      }
    }
    if (this.#stream === null) {
      this.#stream = this.#responder.prepare(exchange);
      for (const [name, value] of Object.entries(this.#headers)) this.#stream.setHeader(name, value);
    }
    (this.#stream as NodeJS.WritableStream).write(bytes, (error) => {
      this.#release?.();
      if (!error) this.emit('drain');
    });
    return false;
  }

  addTrailers(trailers: Fields): void {
    const message = trailers['grpc-message'];
    // The library escapes characters that some clients do not decode.
    if (message !== undefined) trailers['grpc-message'] = grpcMessage(decodeURIComponent(message));
    this.#trailers = trailers;
  }

  end(): void {
    const { exchange, method, call } = this.#rpc;
    const pieces = this.#pieces ?? [];
    // The last piece of gRPC-Web has its trailers.
    const hasMessage = this.#status === 200 && pieces.length > (call.door === 'grpc-web' ? 1 : 0);
    this.#rpc.end(this.#pieces !== null && !hasMessage);
    if (this.#stream !== null) {
      this.#stream.addTrailers(this.#trailers ?? {});
      this.#stream.end();
      return;
    }
    if (this.#status === 405) return refuseVerb(this.#responder, exchange);
    if (this.#status === 415) return refuseMediaType(this.#responder, exchange, method);
    const { 'content-type': type = 'text/plain; charset=utf-8', 'content-length': _, ...headers } = this.#headers;
    const body = sharedCopy(pieces.length === 1 && pieces[0] !== undefined ? pieces[0] : Buffer.concat(pieces));
    if (hasMessage && this.#trailers !== undefined)
      this.#responder.sendWithTrailers(exchange, { 'content-type': type, ...headers }, body, this.#trailers);
    else this.#responder.send(exchange, this.#status, type, body, { ...headers, ...this.#trailers });
  }
}
