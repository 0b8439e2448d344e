import type { CallerIdentification } from '../caller/peer-info.ts';
import type { Subnet } from '../../lib/encoding/subnet.ts';
import type { Log } from '../../lib/log/log.ts';
import type { WatchShares } from '../caller/shares.ts';
import type { RequestHandler } from '../connection.ts';

export type ListenAddress =
  | { readonly kind: 'unix'; readonly path: string }
  | { readonly kind: 'tcp'; readonly host: string; readonly port: number }
  | { readonly kind: 'vsock'; readonly cid: number; readonly port: number };

/** A socket that is being listened on. */
export interface Listener {
  readonly address: ListenAddress;
  /** Resolves with the cause if the listener's socket file is gone, and cannot be made again. */
  readonly lost?: Promise<unknown>;
  /**
   * Takes no new connections, lets requests in flight finish (HTTP/1.1 answers close the connection, HTTP/2 clients get
   * GOAWAY) and destroys what is left after `graceMs` milliseconds. Resolves when every connection is closed and the
   * address is free again. Further calls resolve at the same end; a shorter `graceMs` brings it forward.
   */
  stop(graceMs: number): Promise<void>;
}

/** Process, user and group of the peer of a unix socket, by file descriptor; null when the system does not tell. */
export type PeerCredentials = (
  fd: number,
) => { readonly pid: number; readonly uid: number; readonly gid: number } | null;

export const DEFAULT_LISTEN_LIMITS = {
  /** Connections at any one time. At the limit, idle ones are closed for new ones, see Places. */
  maxConnections: 4096,
  /** Part of them that one peer may have; twice that for its attested callers. */
  peerShare: 0.25,
  /** Milliseconds until the header of a request, and the first byte of a connection, must have arrived. */
  headersTimeout: 10_000,
  /** Milliseconds until a whole HTTP/1.1 request must have arrived. */
  requestTimeout: 60_000,
  /**
   * Milliseconds an idle HTTP/1.1 connection is kept; pooling clients count on 10 s (notes/sdk-contract.md section 16).
   */
  keepAliveTimeout: 15_000,
  /** Milliseconds an HTTP/2 connection may be silent. */
  sessionTimeout: 60_000,
  /**
   * Largest request line with headers, in bytes: every connection may hold as much, and no documented call comes near
   * it.
   */
  maxHeaderSize: 16 * 1024,
  /** Streams one HTTP/2 connection may have open. */
  maxConcurrentStreams: 100,
  /** The same over all connections. It is above what a handler takes, so that a busy client gets answers first. */
  openStreams: 16_384,
  /** Megabytes one HTTP/2 connection may hold in buffers. */
  maxSessionMemory: 16,
  /** Chunks, frames or TLS records of request bodies with under 256 bytes, over all connections. */
  smallPiecesPerSecond: 65_536,
  /** Bytes of request bodies that have arrived before anybody reads them, over all connections. */
  unreadBytes: 64 * 1024 * 1024,
  /** Milliseconds a TLS handshake may take. */
  handshakeTimeout: 10_000,
};
export type ListenLimits = Readonly<typeof DEFAULT_LISTEN_LIMITS>;

/** Without `identify` all callers are unattested; without `isCurrent` a caller is identified once per connection. */
export interface ListenOptions extends Partial<CallerIdentification> {
  readonly handler: RequestHandler;
  readonly limits?: Partial<ListenLimits>;
  readonly watchShares?: WatchShares;
  /** TCP connections from these addresses begin with a PROXY protocol header (default: none). */
  readonly trustedProxies?: readonly Subnet[] | undefined;
  /** Warned of missing and unexpected PROXY protocol headers, and of floods. */
  readonly log?: Pick<Log, 'warn'>;
  /** Begins a TLS handshake when it is the turn of the peer (default: at once). */
  readonly inTurn?: (peer: string, work: () => void) => void;
}
