import type { TLSSocket } from 'node:tls';
import { type Caller, type Peer, unattested } from '../caller/caller.ts';
import type { CallerIdentification, PeerInfo } from '../caller/peer-info.ts';
import type { TlsSession } from '../caller/tls-session.ts';
import { ServiceError } from '../../lib/errors/service-error.ts';
import type { Connection } from '../connection.ts';
import type { Place } from './places.ts';
import { helloOf } from './client-hello.ts';

/** Milliseconds before a new connection is dismissed. Limits handshakes during an outage of all replicas. */
const LEAST_AGE_MS = 3_000;

/** Shared by all connections of a listener. */
export interface DrainState {
  /** The listener is stopping. */
  draining: boolean;
  /** It still serves, but its clients should go elsewhere. */
  sendsAway: boolean;
  /** For each long-lived stream, the function that ends it. */
  readonly streams: Set<() => void>;
}

/**
 * A connection whose caller is identified once and remembered while current, so that evidence is not verified for every
 * call.
 */
export class SocketConnection implements Connection {
  readonly session: TlsSession | null;
  readonly #place: Place;
  readonly #info: PeerInfo;
  readonly #identification: CallerIdentification;
  readonly #state: DrainState;
  #caller: Promise<Caller> | null = null;
  /** null while the caller is being identified. */
  #identified: Caller | null = null;
  readonly #streams = new Set<() => void>();
  readonly #openedAt = performance.now();
  /** Sends GOAWAY; null for HTTP/1.1, and once dismissed. */
  goAway: (() => void) | null = null;

  constructor(info: PeerInfo, identification: CallerIdentification, state: DrainState, place: Place) {
    this.#place = place;
    this.#info = info;
    this.session = info.tlsSocket === null ? null : tlsSession(info.tlsSocket, info.certificate);
    this.#identification = identification;
    this.#state = state;
  }

  get peer(): Peer {
    return this.#info.peer;
  }

  get peerKey(): string {
    return this.#place.peer;
  }

  get attested(): boolean {
    return this.#place.attested;
  }

  get draining(): boolean {
    return this.#state.draining || this.#state.sendsAway;
  }

  get isHeldOpen(): boolean {
    return this.#streams.size > 0;
  }

  holdOpen(end: () => void): () => void {
    this.#streams.add(end);
    this.#state.streams.add(end);
    return () => {
      this.#streams.delete(end);
      this.#state.streams.delete(end);
    };
  }

  dismiss(): void {
    const { goAway } = this;
    if (goAway === null || this.session === null) return;
    this.goAway = null;
    const leave = (): void => {
      goAway();
      for (const end of this.#streams) end();
    };
    setTimeout(leave, Math.max(0, this.#openedAt + LEAST_AGE_MS - performance.now())).unref();
  }

  caller(): Promise<Caller> {
    this.#place.use();
    const isStale = this.#identified !== null && !this.#identification.isCurrent(this.#identified);
    if (this.#caller === null || isStale) this.#caller = this.#identify();
    return this.#caller;
  }

  async #identify(): Promise<Caller> {
    this.#identified = null;
    const caller = await Promise.try(() => this.#identification.identify(this.#info)).catch((error: unknown) =>
      this.#unidentified(error),
    );
    if (caller.evidence.status === 'verified') this.#place.attest();
    this.#identified = caller;
    return caller;
  }

  /** Failing to identify a caller is an internal error; the caller must not pass for an anonymous one. */
  #unidentified(cause: unknown): Caller {
    const error = new ServiceError('INTERNAL_ERROR', 'the caller could not be identified', { cause });
    return { ...unattested(this.peer), evidence: { status: 'refused', error } };
  }
}

/** @param peerCertificate DER, or null */
function tlsSession(socket: TLSSocket, peerCertificate: Uint8Array | null): TlsSession {
  return {
    peerCertificate,
    hello: helloOf(socket),
    ownCertificate: () => socket.getX509Certificate()?.raw ?? null,
    // Node's types require a context. Without one OpenSSL uses the empty context, as TLS 1.3 does (RFC 8446 section
    // 7.5).
    exporter: (label, length) => Uint8Array.from(socket.exportKeyingMaterial(length, label, Buffer.alloc(0))),
  };
}
