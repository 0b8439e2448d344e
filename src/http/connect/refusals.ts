// Refusals of requests that reach no method. A gRPC client gets a status, because it shows its user nothing else and
// retries nothing else.
import type { DescMethod } from '@bufbuild/protobuf';
import { isHttp2 } from '../body.ts';
import { type Exchange, headerValue } from '../exchange.ts';
import type { Responder } from '../respond.ts';

const GRPC = /^application\/grpc(-web)?(?:$|[+;])/i;
const GRPC_STATUS = { unimplemented: '12', unavailable: '14' } as const;

/** Every protocol defines what status 503 means, so Connect needs no encoder here. */
export function refuseUnavailable(responder: Responder, exchange: Exchange, reason: string): void {
  if (!refuseOverGrpc(responder, exchange, 'unavailable', reason))
    responder.send(exchange, 503, 'text/plain; charset=utf-8', 'Service Unavailable');
}

/** Connect demands this status. Its clients ignore the text, which is for a person with curl. */
export function refuseMediaType(responder: Responder, exchange: Exchange, { methodKind }: DescMethod): void {
  const step =
    methodKind === 'unary'
      ? "To send JSON with curl, add -H 'Content-Type: application/json'."
      : 'This method is a stream: call it with a gRPC client, such as grpcurl.';
  responder.send(exchange, 415, 'text/plain; charset=utf-8', `Unsupported Media Type. ${step}\n`);
}

/** Connect allows a GET only for methods that are marked as free of side effects, and none of ours is. */
export function refuseVerb(responder: Responder, exchange: Exchange): void {
  responder.send(exchange, 405, 'text/plain; charset=utf-8', 'Method Not Allowed. Send a POST.\n', { allow: 'POST' });
}

/** Fails a gRPC or gRPC-Web call in the Trailers-Only form; otherwise returns false and does nothing. */
export function refuseOverGrpc(
  responder: Responder,
  exchange: Exchange,
  status: keyof typeof GRPC_STATUS,
  message: string,
): boolean {
  const { request } = exchange;
  const type = headerValue(request, 'content-type') ?? '';
  const [isGrpc, web] = GRPC.exec(type) ?? [];
  if (request.method !== 'POST' || isGrpc === undefined || (web === undefined && !isHttp2(request))) return false;
  // Clients look at the codec before the status, although there is no message.
  const codec = /\+json/i.test(type) ? 'json' : 'proto';
  const trailers = { 'grpc-status': GRPC_STATUS[status], 'grpc-message': grpcMessage(message) };
  responder.send(exchange, 200, `application/grpc${web === undefined ? '' : '-web'}+${codec}`, '', trailers);
  return true;
}

/**
 * Escapes only what gRPC demands, and spaces at the ends, which no header may have. grpc-js decodes no `%3A`.
 * @param text without half a surrogate pair
 */
export function grpcMessage(text: string): string {
  return text.replace(/[^ -$&-~]+|^ | $/g, encodeURIComponent);
}
