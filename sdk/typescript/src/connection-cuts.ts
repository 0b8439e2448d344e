// An abort must not look like an end. Left to itself, Node ends a cut HTTP/2 stream, or a response without a length, normally.
import { type ClientHttp2Session, constants } from 'node:http2';
import type { TLSSocket } from 'node:tls';
import { DstackError } from './dstack-error.ts';
import { lingerAtDestroy } from './lingering-close.ts';
import { waitsForReader } from './slow-readers.ts';
import {
  awaitsRequest,
  hiddenReset,
  marksItsEnds,
  requestOn,
  resetAtDestroy,
  sessionOn,
  streamsOf,
} from './socket-internals.ts';

const LOST = new Set(['ECONNRESET', 'EPIPE']);

class Cut extends DstackError {}

/** A cut is routine, so the lack of a listener must not end the program. */
export const ignore = (): void => {};

/**
 * Ends a connection so that both sides get an error.
 * @param isExpiring true at a certificate's end, when a peer with this SDK closes its side by its own clock
 */
export function cut(socket: TLSSocket, reason: string, isExpiring = false): void {
  if (socket.destroyed) return;
  // A reset ends a Node program that has no listener for errors, so it is sent only where nothing else shows the cut.
  if (!marksItsEnds(socket)) {
    resetAtDestroy(socket);
    if (isExpiring) lingerAtDestroy(socket);
  } else if (sessionOn(socket) !== undefined && !socket.connecting) {
    // The kernel would reset a connection that is closed while frames arrive.
    lingerAtDestroy(socket);
    socket.end();
  }
  socket.destroy(new Cut('ECONNRESET', `this connection was cut, because ${reason}: connect again`));
}

/**
 * Passes a cut by either side on to the calls that use the socket.
 * @param mayBeRefusal true while a hang-up may mean that the server does not admit this application
 * @param isExpiring true once the other side's clock may have reached the end of a certificate
 */
export function reportCuts(socket: TLSSocket, mayBeRefusal: () => boolean, isExpiring: () => boolean): void {
  const [destroy, push] = [socket.destroy.bind(socket), socket.push.bind(socket)];
  socket.destroy = (error, ...rest) => {
    if (!error || socket.destroyed || !LOST.has(Object(error).code)) return destroy(error, ...rest);
    if (!(error instanceof Cut) && waitsForReader(socket, () => socket.destroy(error, ...rest))) return socket;
    surviveUnhandled(socket);
    return destroy(
      error instanceof Cut || !mayBeRefusal() ? failCalls(socket, error) : asRefusal(socket, error),
      ...rest,
    );
  };
  const errorOfEnd = (): Error | undefined => {
    if (isExpiring() && mayBeIncomplete(socket))
      return new Cut('ECONNRESET', 'the peer has cut this connection: connect again');
    // Node would report ECONNRESET to the request.
    return mayBeRefusal() && hasConnectRequest(socket) ? refused() : undefined;
  };
  socket.push = (chunk, encoding) => {
    if (chunk !== null) return push(chunk, encoding);
    if (waitsForReader(socket, () => socket.destroyed || socket.push(null) || socket.read(0))) return false;
    const reset = hiddenReset(socket) ?? errorOfEnd();
    if (reset === undefined) return push(chunk, encoding);
    socket.destroy(reset);
    return false;
  };
  // HTTP/2 shows a cut without a reset too, as behind a proxy. Node's own listener would end the streams normally.
  socket.prependOnceListener('close', () => {
    const session = sessionOn(socket);
    if (session === undefined || session.destroyed || mayBeRefusal()) return;
    if (streamsOf(session).some((stream) => !stream.closed && !stream.state.remoteClose))
      session.destroy(failCalls(socket, new Error('the connection ended during a call')));
  });
}

/** A proxy or another TLS library passes a cut on as an end. So an end near that time counts as a cut, unless HTTP shows that it is true. */
function mayBeIncomplete(socket: TLSSocket): boolean {
  return sessionOn(socket) === undefined && !awaitsRequest(socket) && requestOn(socket)?.res?.complete !== true;
}

/** connect-node reports ECONNRESET as `unavailable`, and its callers would repeat a call that the server refuses. */
const asRefusal = (socket: TLSSocket, error: Error): Error =>
  sessionOn(socket) !== undefined || hasConnectRequest(socket) ? refused() : error;

const refused = (): Error =>
  new DstackError('ECONNABORTED', 'the server hung up after the handshake: check that it admits this application');

/** The error of a cut ends no program, also if a wrapper such as `readline` passes it on to nobody. */
function surviveUnhandled(socket: TLSSocket): void {
  const emit = socket.emit.bind(socket) as (event: string | symbol, ...values: unknown[]) => boolean;
  socket.emit = (event: string | symbol, ...values: unknown[]): boolean => {
    if (event !== 'error') return emit(event, ...values);
    for (const listener of socket.rawListeners(event)) {
      try {
        Reflect.apply(listener, socket, values);
      } catch (thrown) {
        if (thrown !== values[0]) throw thrown;
      }
    }
    return true;
  };
}

/** Returns the error for the socket, which Node hands to its session or its request. */
function failCalls(socket: TLSSocket, error: Error): Error {
  const session = sessionOn(socket);
  if (session !== undefined) {
    for (const emitter of [session, ...streamsOf(session)]) emitter.on('error', ignore);
    // After a GOAWAY, Node takes ECONNRESET for a normal end. connect-node and grpc-js report this code as `unavailable` too.
    return new Cut('ETIMEDOUT', error.message);
  }
  const request = requestOn(socket);
  const response = request?.res;
  if (response) {
    request.on('error', ignore);
    // Before Node's listener, which completes a response that has no length.
    socket.prependOnceListener('error', () => response.complete || response.destroy(error));
  }
  return error;
}

function hasConnectRequest(socket: TLSSocket): boolean {
  const request = requestOn(socket);
  if (request === undefined) return false;
  return (
    request.hasHeader('connect-protocol-version') ||
    String(request.getHeader('content-type')).startsWith('application/grpc') ||
    /[?&]connect=v1(&|$)/.test(request.path)
  );
}

/** The same error, with only our causes and then ECONNREFUSED, for which connect-node reports `unavailable`. */
export function retryable({ code, message, cause, kmsCode }: DstackError): DstackError {
  return new DstackError(
    code,
    message,
    { cause: cause instanceof DstackError ? retryable(cause) : passing() },
    kmsCode,
  );
}

const passing = (): Error => Object.assign(new Error('a new connection may succeed'), { code: 'ECONNREFUSED' });

/** A server that stops refuses the calls that cross its GOAWAY. No handler saw them, but connect-node calls that `internal`. */
export function markRefusedStreams(socket: TLSSocket): void {
  const session = sessionOn(socket) as ClientHttp2Session | undefined;
  if (session === undefined) return;
  const request = session.request.bind(session);
  session.request = (...values) => {
    const stream = request(...values);
    const destroy = stream.destroy.bind(stream);
    // Node would make the error itself, and give it to a waiting write before any listener.
    stream.destroy = (error, ...rest) =>
      destroy(error ?? (stream.rstCode === constants.NGHTTP2_REFUSED_STREAM ? refusedStream() : undefined), ...rest);
    return stream;
  };
}

const refusedStream = (): Error =>
  Object.assign(new Error('Stream closed with error code NGHTTP2_REFUSED_STREAM', { cause: passing() }), {
    code: 'ERR_HTTP2_STREAM_ERROR',
  });

/** True for the error that a cut gives an HTTP/2 stream. */
export const isCutOfStream = (error: unknown): error is Error => error instanceof Cut;
