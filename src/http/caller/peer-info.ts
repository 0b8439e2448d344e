import type { TLSSocket } from 'node:tls';
import type { Caller, Peer } from './caller.ts';

/** The transport's information about the peer of a connection. */
export interface PeerInfo {
  readonly peer: Peer;
  /** null on cleartext listeners. */
  readonly tlsSocket: TLSSocket | null;
  /** The client's certificate, DER, already checked against the listener's client CAs; null without one. */
  readonly certificate: Uint8Array | null;
}

/** How a listener identifies callers. */
export interface CallerIdentification {
  /** Identifies the caller of a connection: at its first request, and again when `isCurrent` returns false. */
  readonly identify: (info: PeerInfo) => Promise<Caller>;
  /** True while an identified caller may be used for further requests; must not throw. */
  readonly isCurrent: (caller: Caller) => boolean;
}
