// Only a handshake checks a certificate. So a connection is retired between two calls, and ends with its certificates.
import type { Http2Session } from 'node:http2';
import type { TLSSocket } from 'node:tls';
import type { CheckedPeer } from './peer-check.js';
import { at } from './svid-source.js';
import type { Svid } from './svid.js';

/**
 * The part of its time after which a connection gets no new call. The client goes first, because only it knows that no
 * request is on its way.
 */
const RETIRED_AFTER = { client: 1 / 2, server: 3 / 4 } as const;
const FLUSH_MS = 5;

/** A property and no WeakMap, since HTTP/2 shows handlers only a proxy of the socket. */
const CONNECTION = Symbol('dstack connection');

export interface Connection {
  readonly peer: CheckedPeer;
  isRetired: boolean;
  /** As an HTTP/2 server announced it. */
  session?: Http2Session;
}

/** undefined for a socket whose peer was not checked. */
export const connectionOf = (socket: unknown): Connection | undefined => Object(socket)[CONNECTION];

export interface Handshake {
  readonly side: keyof typeof RETIRED_AFTER;
  readonly peer: CheckedPeer;
  readonly own: Svid;
  readonly onRetired?: (() => void) | undefined;
}

/** The open connections whose peers were checked. */
export class PeerConnections {
  readonly #open = new Map<TLSSocket, CheckedPeer>();

  add(socket: TLSSocket, { side, peer, own, onRetired }: Handshake): void {
    const connection: Connection = { peer, isRetired: false };
    Object.defineProperty(socket, CONNECTION, { value: connection });
    const [now, end] = [Date.now(), Math.min(peer.notAfter, own.notAfter)];
    const retirement = at(now + (end - now) * RETIRED_AFTER[side], () => {
      connection.isRetired = true;
      closeSession(connection.session ?? sessionOn(socket));
      onRetired?.();
    });
    const expiry = at(end, () => socket.destroy());
    this.#open.set(socket, peer);
    socket.once('close', () => {
      clearTimeout(retirement);
      clearTimeout(expiry);
      this.#open.delete(socket);
    });
  }

  /** Ends the connections whose CA has left the bundle, or all if this application has no SVID. */
  endUntrusted(own: Svid | null): void {
    for (const [socket, { authority }] of this.#open)
      if (!own?.authorities.some(({ raw }) => raw.equals(authority.raw))) socket.destroy();
  }
}

/**
 * A client's transport makes its HTTP/2 session itself, and Node tells it only in a property of the socket, whose name varies.
 * Should Node hide it, the server still retires the connection.
 */
function sessionOn(socket: TLSSocket): Http2Session | undefined {
  return Reflect.ownKeys(socket)
    .map((name): unknown => Object.getOwnPropertyDescriptor(socket, name)?.value)
    .find((value): value is Http2Session => typeof Object(value).goaway === 'function');
}

/** Lets the open calls finish. */
function closeSession(session: Http2Session | undefined): void {
  if (session === undefined || session.closed || session.destroyed) return;
  // GOAWAY would overtake a request that is still queued, which the server then refuses.
  if (session.state.outboundQueueSize) return void at(Date.now() + FLUSH_MS, () => closeSession(session));
  // connect-node stops listening to a closed session, whose error would then end the process. Each call gets it too.
  session.on('error', () => {});
  session.close();
}
