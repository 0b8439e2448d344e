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
  #caller: Caller | Promise<Caller> | null = null;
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

  caller(): Caller | Promise<Caller> {
    this.#place.use();
    if (this.#caller === null || this.#isStale(this.#caller)) this.#caller = this.#identifyOnce();
    return this.#caller;
  }

  /** A caller that is still being identified counts as current. */
  #isStale(caller: Caller | Promise<Caller>): boolean {
    return !(caller instanceof Promise) && !this.#identification.isCurrent(caller);
  }

  /** Replaces the promise by its result, so that later calls on the connection are synchronous. */
  #identifyOnce(): Caller | Promise<Caller> {
    try {
      const found = this.#identification.identify(this.#info);
      if (!(found instanceof Promise)) return this.#identified(found);
      return found
        .catch((error: unknown) => this.#unidentified(error))
        .then((caller) => (this.#caller = this.#identified(caller)));
    } catch (error) {
      return this.#unidentified(error);
    }
  }

  #identified(caller: Caller): Caller {
    if (caller.evidence.status === 'verified') this.#place.attest();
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
