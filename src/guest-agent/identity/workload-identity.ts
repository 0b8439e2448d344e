import { EventEmitter, once } from 'node:events';
import type { Timing } from '../../lib/async/timing.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { ServiceError } from '../../lib/errors/service-error.ts';
import type { Log } from '../../lib/log/log.ts';
import type { Svid, SvidIssuer } from './svid-issuer.ts';
import { SvidRenewal } from './svid-renewal.ts';
import type { GetToken } from './token-cache.ts';
import type { TrustBundle } from './trusted-authorities.ts';

/** Milliseconds between two looks at the wall clock, which may jump. */
const TICK_MS = 1_000;

export interface Credentials {
  readonly svid: Svid;
  readonly bundle: TrustBundle;
}

export interface IdentitySource {
  /** These two yield the present value and then every change, until the signal aborts. They throw when there is none. */
  credentials(signal: AbortSignal): AsyncIterable<Credentials>;
  bundles(signal: AbortSignal): AsyncIterable<TrustBundle>;
  /** Throws the reason if the SVID is due for renewal, and has not been replaced. */
  assertRenewed(): void;
  /** The error of the last attempt if the SVID is due for renewal, and else null. */
  renewalFailure(): unknown;
  /** The time of the KMS, unix seconds, once there is a bundle. The host sets the clock of this guest. */
  now(): number;
  readonly getToken: GetToken;
}

export interface WorkloadIdentityOptions {
  readonly issuer: SvidIssuer;
  /** Called after every refresh, also when nothing has changed. `svid` is null when there is no valid one. */
  readonly store: (bundle: TrustBundle, svid: Svid | null) => Promise<void>;
  readonly timing: Timing;
  /** Unix seconds. */
  readonly clock: () => number;
  readonly log: Log;
}

/** The one identity of this machine, shared by all watchers. The KMS is not asked before somebody wants it. */
export class WorkloadIdentity implements Omit<IdentitySource, 'getToken'> {
  readonly #options: WorkloadIdentityOptions;
  readonly #renewal: SvidRenewal;
  readonly #closing = new AbortController();
  readonly #events = new EventEmitter().setMaxListeners(0);
  #running: Promise<void> | null = null;
  #refreshes = 0;
  #failure: unknown = null;
  #credentials: Credentials | null = null;

  constructor(options: WorkloadIdentityOptions) {
    this.#options = options;
    this.#renewal = new SvidRenewal(options.issuer, {
      monotonicMs: () => options.timing.now(),
      wallMs: () => options.clock() * 1000,
    });
  }

  start(): void {
    this.#running ??= this.#run(this.#closing.signal);
  }

  async close(): Promise<void> {
    this.#closing.abort();
    await this.#running;
  }

  credentials(signal: AbortSignal): AsyncIterable<Credentials> {
    return this.#watch(signal, () => {
      const { svid, bundle } = this.#renewal;
      if (svid === null || bundle === null) return null;
      if (this.#credentials?.svid !== svid || this.#credentials.bundle !== bundle) this.#credentials = { svid, bundle };
      return this.#credentials;
    });
  }

  bundles(signal: AbortSignal): AsyncIterable<TrustBundle> {
    return this.#watch(signal, () => this.#renewal.bundle);
  }

  assertRenewed(): void {
    if (this.#renewal.isDue)
      throw (
        this.#failure ?? new ServiceError('NOT_READY', 'the renewal is under way, and the KMS has not answered yet')
      );
  }

  renewalFailure(): unknown {
    return this.#renewal.isDue ? this.#failure : null;
  }

  now(): number {
    return this.#renewal.now();
  }

  /** Nothing is queued: a slow reader gets the latest value. */
  async *#watch<T>(signal: AbortSignal, read: () => T | null): AsyncIterable<T> {
    this.start();
    let sent: T | null = null;
    while (!signal.aborted) {
      const value = read();
      if (value === null && this.#refreshes > 0 && !this.#renewal.hasJumped)
        throw this.#failure ?? new ServiceError('NOT_READY', 'the SVID has expired, and the KMS has not answered yet');
      if (value === null || value === sent) await once(this.#events, 'refresh', { signal }).catch(() => undefined);
      else yield (sent = value);
    }
  }

  async #run(signal: AbortSignal): Promise<void> {
    const { timing } = this.#options;
    while (!signal.aborted) {
      await this.#refresh(signal);
      const due = timing.now() + this.#renewal.pause(timing.random()) * 1000;
      while (!signal.aborted && !this.#renewal.hasJumped && timing.now() < due)
        await timing.sleep(Math.min(TICK_MS, Math.max(0, due - timing.now())), signal).catch(() => undefined);
    }
  }

  async #refresh(signal: AbortSignal): Promise<void> {
    const { store, log } = this.#options;
    const before = this.#renewal.svid;
    try {
      await this.#renewal.refresh(signal);
      this.#failure = null;
    } catch (error) {
      if (signal.aborted) return;
      this.#failure = error;
      log.warn({ error: messageChain(error), ...described(before) }, 'the SPIFFE identity could not be refreshed');
    }
    this.#refreshes++;
    this.#events.emit('refresh');
    const { svid, bundle } = this.#renewal;
    if (svid !== null && svid !== before) log.info(described(svid), 'SVID received');
    if (svid !== null && before !== null && svid.notAfter < before.notBefore)
      log.warn(described(before), 'the last SVID was not valid yet, and is replaced: the clock of a KMS was ahead');
    if (bundle === null) return;
    await store(bundle, svid).catch((error: unknown) =>
      log.warn({ error: messageChain(error) }, 'the files of the SPIFFE identity could not be written'),
    );
  }
}

function described(svid: Svid | null): Record<string, string> {
  return svid === null ? {} : { spiffeId: svid.spiffeId, notAfter: new Date(svid.notAfter * 1000).toISOString() };
}

/** For an agent that cannot have an identity. */
export function noIdentity(refusal: () => ServiceError): IdentitySource {
  const refuse = (): never => {
    throw refusal();
  };
  return {
    credentials: refuse,
    bundles: refuse,
    assertRenewed: refuse,
    renewalFailure: refuse,
    now: refuse,
    getToken: refuse,
  };
}
