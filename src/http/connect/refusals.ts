// Refusals of requests that reach no method. A gRPC client gets a status, because it shows its user nothing else and
// retries nothing else.
import type { DescMethod } from '@bufbuild/protobuf';
import { ServiceError } from '../../lib/errors/service-error.js';
import { isHttp2 } from '../body.js';
import type { HttpRequest } from '../connection.js';
import { toWireError } from '../error-map.js';
import { type Exchange, headerValue } from '../exchange.js';
import type { Responder } from '../respond.js';
import { grpcErrorStatus } from './error.js';

const GRPC = /^application\/grpc(?:$|[+;])/i;
const GRPC_WEB = /^application\/grpc-web(?:$|[+;])/i;

export function isGrpc(request: HttpRequest): boolean {
  return isHttp2(request) && isPostOf(GRPC, request);
}

/** Every protocol defines what status 503 means, so Connect needs no encoder here. */
export function refuseUnavailable(responder: Responder, exchange: Exchange, reason: string): void {
  if (!refuseOverGrpc(responder, exchange, new ServiceError('NOT_READY', reason)))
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

/** Fails a gRPC or gRPC-Web call; otherwise returns false and does nothing. */
export function refuseOverGrpc(responder: Responder, exchange: Exchange, error: ServiceError): boolean {
  const { request } = exchange;
  const isWeb = isPostOf(GRPC_WEB, request);
  if (!isWeb && !isGrpc(request)) return false;
  // No method has failed, and Connect's conformance suite expects no details then.
  const status = grpcErrorStatus({ ...toWireError(error), details: [] });
  // Clients look at the codec before the status, although there is no message.
  const codec = /\+json/i.test(headerValue(request, 'content-type') ?? '') ? 'json' : 'proto';
  if (isWeb) responder.send(exchange, 200, `application/grpc-web+${codec}`, '', status);
  else responder.failGrpc(exchange, { 'content-type': `application/grpc+${codec}`, ...status });
  return true;
}

function isPostOf(type: RegExp, request: HttpRequest): boolean {
  return request.method === 'POST' && type.test(headerValue(request, 'content-type') ?? '');
}
