import { isHttp2 } from '../body.js';
import type { HttpRequest } from '../connection.js';
import type { Exchange } from '../exchange.js';
import { encodeOnce } from '../large-answers.js';
import type { Responder } from '../respond.js';
import { hasUsualAuthority } from './authority.js';
import { encode } from './codec.js';
import { envelope, ENVELOPE_BYTES, fillEnvelope } from './envelope.js';
import { connectErrorBody, grpcErrorStatus } from './error.js';
import { type FlatEncoder, flatEncoder } from './flat-message.js';
import { clientTimeout } from './timeout.js';
import type { UnaryFormat, UnaryMethod } from './unary-call.js';

const JSON_TYPE = 'application/json';
const BINARY_TYPE = 'application/proto';

/**
 * Serves the common cases without a library: uncompressed unary calls over Connect
 * (https://connectrpc.com/docs/protocol#unary-request) and gRPC. All other requests on the same paths are left to the
 * fallback.
 */
export class ConnectUnary {
  readonly #responder: Responder;
  readonly #methods: ReadonlyMap<string, { readonly unary: UnaryMethod; readonly flat: FlatEncoder | null }>;

  constructor(responder: Responder, methods: readonly UnaryMethod[]) {
    this.#responder = responder;
    this.#methods = new Map(
      methods.map((unary) => [`/${unary.procedure}`, { unary, flat: flatEncoder(unary.method.output) }]),
    );
  }

  /** Answers the request if it is of a common case; otherwise returns false and does nothing. */
  serve(exchange: Exchange): boolean {
    const route = this.#methods.get(exchange.target.path);
    if (route === undefined) return false;
    const format = commonFormat(exchange.request);
    if (format === null) return false;
    const responder = this.#responder;
    const { unary, flat } = route;
    const { output } = unary.method;
    if (format.protocol === 'grpc') {
      unary.call(exchange, format, {
        encode: (answer) =>
          encodeOnce(output, 'proto in an envelope', answer, () =>
            flat === null ? envelope(encode(output, answer, false)) : fillEnvelope(flat(answer, ENVELOPE_BYTES)),
          ),
        send: (body) => responder.sendGrpc(exchange, body),
        fail: (error) => responder.failGrpc(exchange, grpcErrorStatus(error)),
      });
    } else {
      unary.call(exchange, format, {
        encode: (answer) =>
          encodeOnce(output, format.json ? 'json' : 'proto', answer, () =>
            flat === null || format.json ? encode(output, answer, format.json) : flat(answer, 0),
          ),
        send: (body) => responder.send(exchange, 200, format.json ? JSON_TYPE : BINARY_TYPE, body),
        fail: (error) => responder.send(exchange, error.httpStatus, JSON_TYPE, connectErrorBody(error)),
      });
    }
    return true;
  }
}

function commonFormat(request: HttpRequest): UnaryFormat | null {
  const { headers } = request;
  const type = headers['content-type'];
  const json = type === JSON_TYPE || type === 'application/json; charset=utf-8';
  const grpc = (type === 'application/grpc' || type === 'application/grpc+proto') && isHttp2(request);
  if (request.method !== 'POST' || !(json || grpc || type === BINARY_TYPE) || !hasUsualAuthority(request)) return null;
  if ((headers[grpc ? 'grpc-encoding' : 'content-encoding'] ?? 'identity') !== 'identity') return null;
  const protocol = grpc ? 'grpc' : 'connect';
  const timeoutMs = clientTimeout(request, protocol);
  return Number.isNaN(timeoutMs) ? null : { protocol, json, timeoutMs, decompress: null };
}
