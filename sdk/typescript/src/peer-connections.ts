// Only a handshake checks a certificate. So a connection is retired between two calls, and ends with its certificates.
import type { Http2Session } from 'node:http2';
import type { Server, Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { cut, ignore, reportCuts } from './connection-cuts.ts';
import { DstackError } from './dstack-error.ts';
import type { CheckedPeer } from './peer-check.ts';
import { sessionOn } from './socket-internals.ts';
import { at } from './svid-source.ts';
import type { Svid } from './svid.ts';

/**
 * The part of its time after which a connection gets no new call. The client goes first, because only it knows that no
 * request is on its way.
 */
const RETIRED_AFTER = { client: 1 / 2, server: 3 / 4 } as const;
/** By so much the peer's clock may be ahead when it cuts a connection: milliseconds, and a part of the connection's time. */
const SKEW = { ms: 5_000, part: 1 / 10 };
const FLUSH_MS = 5;

/** A property and no WeakMap, since HTTP/2 shows handlers only a proxy of the socket. */
const CONNECTION = Symbol('dstack connection');

export type Side = keyof typeof RETIRED_AFTER;

export interface Connection {
  readonly peer: CheckedPeer;
  isRetired: boolean;
  /** Unix milliseconds from which the peer may take a certificate for expired. */
  readonly expiringFrom: number;
  /** As an HTTP/2 server announced it. */
  session?: Http2Session;
  /** Lets the open calls finish, and then closes a connection of HTTP. */
  retire(): void;
}

/** undefined for a socket whose peer was not checked. */
export const connectionOf = (socket: unknown): Connection | undefined => Object(socket)[CONNECTION];

export const isExpiring = (socket: TLSSocket): boolean =>
  Date.now() >= (connectionOf(socket)?.expiringFrom ?? Infinity);

export const stopping = (): DstackError =>
  new DstackError('NOT_READY', 'this application is stopping, so it begins no connection');

export interface Handshake {
  readonly side: Side;
  readonly peer: CheckedPeer;
  readonly own: Svid;
  readonly onRetired?: (() => void) | undefined;
}

/** The open connections, and the servers that take them. */
export class PeerConnections {
  /** Those that listen. */
  readonly servers = new Set<Server>();
  /** The sides that begin no connection any more. */
  readonly stopped = new Set<Side>();
  readonly #begun = { client: new Set<Socket>(), server: new Set<Socket>() };
  readonly #open = new Map<TLSSocket, { readonly side: Side; readonly peer: CheckedPeer }>();

  /** Notes a socket before its handshake, so that a graceful stop waits for it. */
  begin(socket: Socket, side: Side): void {
    this.#begun[side].add(socket);
    socket.once('close', () => this.#begun[side].delete(socket));
  }

  add(socket: TLSSocket, { side, peer, own, onRetired }: Handshake): void {
    const session = (): Http2Session | undefined => connection.session ?? sessionOn(socket);
    const [now, end] = [Date.now(), Math.min(peer.notAfter, own.notAfter)];
    const connection: Connection = {
      peer,
      isRetired: false,
      expiringFrom: end - Math.min(SKEW.ms, (end - now) * SKEW.part),
      retire() {
        const isFirst = !connection.isRetired;
        connection.isRetired = true;
        // A library may make its session long after the handshake.
        closeSession(session());
        if (isFirst) onRetired?.();
      },
    };
    Object.defineProperty(socket, CONNECTION, { value: connection });
    // A client's socket reports them from its start.
    if (side === 'server')
      reportCuts(
        socket,
        () => false,
        () => isExpiring(socket),
      );
    const retirement = at(now + (end - now) * RETIRED_AFTER[side], () => connection.retire());
    const expiry = at(end, () => cut(socket, 'one of its certificates has expired', true));
    this.#open.set(socket, { side, peer });
    socket.once('close', () => {
      clearTimeout(retirement);
      clearTimeout(expiry);
      this.#open.delete(socket);
    });
  }

  checked(side: Side): TLSSocket[] {
    return [...this.#open].filter(([, connection]) => connection.side === side).map(([socket]) => socket);
  }

  isBusy(side: Side): boolean {
    return this.#begun[side].size > 0 || this.checked(side).length > 0;
  }

  /** Cuts the connections whose CA has left the bundle, or all if this application has no SVID. */
  endUntrusted(own: Svid | null): void {
    const reason = own === null ? 'this application has no SVID any more' : "the peer's CA has left the bundle";
    for (const [socket, { peer }] of this.#open)
      if (!own?.authorities.some(({ raw }) => raw.equals(peer.authority.raw))) cut(socket, reason, isExpiring(socket));
  }

  /** After `endUntrusted(null)`, only sockets whose handshake has not finished are left. */
  endHandshakes(): void {
    for (const socket of this.#begun.server) socket.destroy();
    for (const socket of this.#begun.client) cut(socket as TLSSocket, 'this application has stopped');
  }
}

/** Lets the open calls finish. */
function closeSession(session: Http2Session | undefined): void {
  if (session === undefined || session.closed || session.destroyed) return;
  // GOAWAY would overtake a request that is still queued, which the server then refuses.
  if (session.connecting || session.state.outboundQueueSize)
    return void at(Date.now() + FLUSH_MS, () => closeSession(session));
  // connect-node stops listening to a closed session, whose error would then end the process. Each call gets it too.
  session.on('error', ignore);
  session.close();
}
