// A connection of HTTP/2 can end after its last answer has arrived, which a slow reader may not have taken yet. Node drops the rest
// if the server sent no GOAWAY, and grpc-js always fails the call. So the end waits for the readers, at most until a certificate's end.
import type { Http2Session } from 'node:http2';
import type { TLSSocket } from 'node:tls';
import { sessionOn, streamsOf } from './socket-internals.ts';

const withGrpcCalls = new WeakSet<Http2Session>();
const GRPC_CALLS_ENDED = Symbol('dstack gRPC calls ended');

/** Returns true, and calls `retry` later, if every answer has arrived and one is still being read. */
export function waitsForReader(socket: TLSSocket, retry: () => void): boolean {
  const session = sessionOn(socket);
  if (session === undefined || session.destroyed) return false;
  const streams = streamsOf(session);
  if (!streams.every(({ closed }) => closed)) return false;
  const unread = streams.find((one) => !one.destroyed && one.readableLength > 0 && one.readableFlowing !== null);
  if (unread !== undefined) unread.once('close', retry);
  else if (withGrpcCalls.has(session)) session.once(GRPC_CALLS_ENDED, retry);
  else return false;
  // A peer that was killed has sent no GOAWAY, and no new call may use the session.
  if (!session.closed) session.emit('goaway', 0, 0);
  session.on('error', () => {}).close();
  // A server that stops waits for this end.
  socket.end();
  return true;
}

/** grpc-js keeps messages in a queue of its own. It shows that a call is open only by `ref` and `unref` of the session. */
export function watchGrpcCalls(socket: TLSSocket): void {
  const session = sessionOn(socket);
  if (session === undefined) return;
  const [ref, unref, destroy] = [session.ref.bind(session), session.unref.bind(session), session.destroy.bind(session)];
  session.ref = () => {
    withGrpcCalls.add(session);
    ref();
  };
  session.unref = () => {
    withGrpcCalls.delete(session);
    unref();
    // The last call has not given its status to the caller yet.
    if (session.listenerCount(GRPC_CALLS_ENDED) > 0) setImmediate(() => session.emit(GRPC_CALLS_ENDED));
  };
  session.destroy = (error, code) => {
    if (error || !session.closed || !withGrpcCalls.has(session)) destroy(error, code);
    else session.once(GRPC_CALLS_ENDED, () => destroy(error, code));
  };
}
