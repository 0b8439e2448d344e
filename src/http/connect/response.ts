// Writes a response of the Connect library. Its bytes count against the peer's share until they have left. Its headers wait
// for the first message, because no gRPC client retries a call that got headers before its status (gRFC A6).
import type { UniversalServerResponse } from '@connectrpc/connect/protocol';
import { LEAST_CLAIM } from '../body-claim.ts';
import { isHttp2 } from '../body.ts';
import type { NodeResponse } from '../connection.ts';
import { sharedCopy } from '../large-answers.ts';
import type { Responder } from '../respond.ts';
import { whenClosed } from '../unsent-answers.ts';
import type { ConnectCall } from './connect-call.ts';
import { grpcMessage, refuseMediaType, refuseVerb } from './refusals.ts';
import { COMPRESSIONS } from './request.ts';

type Fields = Record<string, string>;

export async function sendResponse(
  rpc: ConnectCall,
  response: UniversalServerResponse,
  responder: Responder,
): Promise<void> {
  const { exchange, method, call } = rpc;
  const { status } = response;
  // Over HTTP/1.1, only a streamed body can have trailers.
  const isWhole = method.methodKind === 'unary' && (call.door !== 'grpc' || isHttp2(exchange.request));
  const pieces = isWhole ? await Array.fromAsync(response.body ?? []) : [];
  const stream = isWhole ? null : await writeStream(rpc, response, responder);
  // The last piece of gRPC-Web has its trailers.
  const hasMessage = status === 200 && pieces.length > (call.door === 'grpc-web' ? 1 : 0);
  rpc.end(isWhole && !hasMessage);
  const trailers = trailersOf(response);
  if (stream !== null) {
    stream.addTrailers(trailers ?? {});
    stream.end();
    return;
  }
  if (status === 405) return refuseVerb(responder, exchange);
  if (status === 415) return refuseMediaType(responder, exchange, method);
  const {
    'content-type': type = 'text/plain; charset=utf-8',
    'content-length': _,
    ...headers
  } = headersOf(rpc, response);
  const body = sharedCopy(pieces.length === 1 && pieces[0] !== undefined ? pieces[0] : Buffer.concat(pieces));
  if (hasMessage && trailers !== null)
    responder.sendWithTrailers(exchange, { 'content-type': type, ...headers }, body, trailers);
  else responder.send(exchange, status, type, body, { ...headers, ...trailers });
}

/** Writes each piece when the one before it has left. Returns Node's response, unless nothing was written or the client has gone. */
async function writeStream(
  rpc: ConnectCall,
  response: UniversalServerResponse,
  responder: Responder,
): Promise<NodeResponse | null> {
  const { exchange } = rpc;
  let stream: NodeResponse | null = null;
  const client = { hasGone: false, wake: (): void => undefined };
  // Node may never call back a write to a connection that has closed.
  whenClosed(exchange.response, () => {
    client.hasGone = true;
    client.wake();
  });
  for await (const piece of response.body ?? []) {
    if (client.hasGone) return null;
    const release = piece.length > LEAST_CLAIM ? responder.unsent.hold(exchange.connection, piece) : undefined;
    if (release === null) {
      exchange.response.destroy();
      return null;
    }
    const { promise: written, resolve } = Promise.withResolvers<void>();
    client.wake = resolve;
    try {
      stream ??= begun(rpc, response, responder);
      (stream as NodeJS.WritableStream).write(piece, () => resolve());
      await written;
    } finally {
      release?.();
    }
  }
  return client.hasGone ? null : stream;
}

function begun(rpc: ConnectCall, response: UniversalServerResponse, responder: Responder): NodeResponse {
  const stream = responder.prepare(rpc.exchange);
  for (const [name, value] of Object.entries(headersOf(rpc, response))) stream.setHeader(name, value);
  return stream;
}

function headersOf({ exchange }: ConnectCall, { header }: UniversalServerResponse): Fields {
  const headers = Object.fromEntries(header ?? []);
  // gRPC requires this list with the refusal of an encoding, where the library omits it.
  if (exchange.request.headers['grpc-encoding'] !== undefined)
    headers['grpc-accept-encoding'] ??= COMPRESSIONS.map(({ name }) => name).join();
  return headers;
}

/** They are complete only after the body. */
function trailersOf({ trailer }: UniversalServerResponse): Fields | null {
  if (trailer === undefined) return null;
  const trailers = Object.fromEntries(trailer);
  const message = trailers['grpc-message'];
  // The library escapes characters that some clients do not decode.
  if (message !== undefined) trailers['grpc-message'] = grpcMessage(decodeURIComponent(message));
  return trailers;
}
