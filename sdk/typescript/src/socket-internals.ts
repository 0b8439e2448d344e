// What Node knows of a socket and tells by no API. Other libraries make their own requests and sessions on our sockets, so
// there is no other way to them. Each function does nothing if Node hides its property. test/sdk/mutual-tls-cuts.test.ts notices that.
import { readSync } from 'node:fs';
import type { ClientRequest, IncomingMessage } from 'node:http';
import type { Http2Session, Http2Stream } from 'node:http2';
import type { TLSSocket } from 'node:tls';
import { isMap, isSet } from 'node:util/types';

interface TcpHandle {
  readonly fd: number;
  readonly writeQueueSize: number;
  /** It gets no data at the peer's end, and at an error. */
  onread: (data?: ArrayBuffer) => unknown;
  readStart(): void;
  readStop(): void;
  unref(): void;
  close: (onClosed?: () => void) => void;
  readonly reset: (onClosed?: () => void) => void;
}

/** The names of the properties vary between releases. */
const valuesOf = (holder: object): unknown[] =>
  Reflect.ownKeys(holder).map((name): unknown => Object.getOwnPropertyDescriptor(holder, name)?.value);

export function sessionOn(socket: TLSSocket): Http2Session | undefined {
  return valuesOf(socket).find((value): value is Http2Session => typeof Object(value).goaway === 'function');
}

export function streamsOf(session: Http2Session): Http2Stream[] {
  const { streams, pendingStreams } = Object(valuesOf(session).find((value) => isMap(Object(value).streams)));
  return [...(streams?.values() ?? []), ...(isSet(pendingStreams) ? pendingStreams : [])];
}

/** The open request of an HTTP/1.1 client. */
export function requestOn(socket: TLSSocket): (ClientRequest & { res?: IncomingMessage | null }) | undefined {
  const message = Reflect.get(socket, '_httpMessage');
  return typeof message?.path === 'string' ? message : undefined;
}

/** True for a connection of an HTTP/1.1 server that waits for a request. A WebSocket has no parser any more. */
export function awaitsRequest(socket: TLSSocket): boolean {
  const parser = Reflect.get(socket, 'parser');
  return Boolean(parser) && !Reflect.get(socket, '_httpMessage') && parser.incoming?.complete !== false;
}

/** True where the protocol itself tells the other side that a message is incomplete: HTTP, except a body without a length. */
export function marksItsEnds(socket: TLSSocket): boolean {
  if (sessionOn(socket) !== undefined) return true;
  if (!Reflect.get(socket, 'parser')) return false;
  if (requestOn(socket) !== undefined) return true;
  const response: unknown = Reflect.get(socket, '_httpMessage');
  return !response || /\r\n(?:content-length|transfer-encoding):/i.test(String(Reflect.get(response, '_header')));
}

function tcpOf(socket: TLSSocket): TcpHandle | undefined {
  const handle = Reflect.get(Object(Reflect.get(socket, '_handle')), '_parent');
  return typeof handle?.reset === 'function' ? handle : undefined;
}

/** undefined once this side has sent its end. That end is true, and a reset during a shutdown would fail and leave the descriptor open. */
export const sendingTcpOf = (socket: TLSSocket): TcpHandle | undefined =>
  socket.writableEnded && socket.writableLength === 0 ? undefined : tcpOf(socket);

/** Makes `destroy` send a TCP reset. `resetAndDestroy` refuses a socket of TLS. */
export function resetAtDestroy(socket: TLSSocket): void {
  const tcp = sendingTcpOf(socket);
  if (tcp !== undefined) tcp.close = tcp.reset;
}

/** libuv reports an end for a reset that waits behind unread data. The kernel then still has the error. Call it at the end only. */
export function hiddenReset(socket: TLSSocket): Error | undefined {
  const fd = tcpOf(socket)?.fd ?? -1;
  try {
    if (fd >= 0) readSync(fd, Buffer.alloc(1));
  } catch (error) {
    if (Object(error).code === 'ECONNRESET') return error as Error;
  }
  return undefined;
}
