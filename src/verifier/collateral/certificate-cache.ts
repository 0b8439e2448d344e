import {
  type CertificateFetcher,
  type CertificateSourceKind,
  isOfKeyService,
  isRevocationList,
} from '../../attestation/certificate-fetcher.ts';
import { isListed } from '../../attestation/host-list.ts';
import { type Renewable, RenewingCache } from '../../lib/async/renewing-cache.ts';
import { withTimeLimit } from '../../lib/async/time-limit.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { HttpClient } from '../../http/client/client.ts';
import { addressOf } from '../../http/client/failures.ts';
import { SYSTEM_TIMING, type Timing } from '../../lib/async/timing.ts';
import { fromAnyKeyService, OptionalLookups } from './amd-lookups.ts';
import { CertificateClient, type CertificateClientOptions } from './certificate-client.ts';
import { CertificateMetrics } from './certificate-metrics.ts';
import { type CertificateStore, cacheKeyOf } from './certificate-store.ts';
import { validityOf } from './certificate-validity.ts';
import { type CachedResponse, StoredResponses } from './stored-responses.ts';
import type { NewestLists } from './newest-lists.ts';

/** Responses kept. The machines of one site need a handful, and one more for each AMD chip. */
const KEPT = { capacity: 256, maxKeyLength: 2_200 };
/** Bytes of responses not yet verified: anybody can cause more of them. */
const MAX_UNVERIFIED_BYTES = 32 * 1024 * 1024;
/**
 * Seconds for which an unverified response is reused, and between attempts to renew one while its host does not
 * deliver.
 */
const SHORT_SECONDS = 60;
/** Seconds after which a verified response is fetched again. Revocations should arrive within the hour. */
const RENEW_SECONDS: Readonly<Record<CertificateSourceKind, number>> = {
  certificate: 86_400,
  crl: 3_600,
  'amd-chain': 86_400,
  'amd-vcek': 7 * 86_400,
  'amd-crl': 3_600,
};
const DEFAULT_REQUEST_MS = 10_000;
/** Less than the minute after which a verification and its client give up. */
const DEFAULT_WAIT_MS = 45_000;
/** Seconds that a lookup may go on without a caller, and for which its response is then kept. */
const UNATTENDED_SECONDS = 360;
/** Seconds after its end at which a response that nobody has renewed no longer counts as needed. */
const FORGOTTEN_SECONDS = 30 * 86_400;

export interface CertificateCacheOptions extends Partial<CertificateClientOptions> {
  /** Milliseconds that a caller waits for a host that limits the request rate (default 45 s). */
  readonly waitMs?: number;
  /** True in services: a lookup stays in the host's queue after its caller has given up, for the next caller. */
  readonly finishLookups?: boolean;
  /** AMD's key service, and those that are asked in order when it does not deliver. */
  readonly amdKdsUrls?: readonly string[] | undefined;
  /** As `isListed` takes them. */
  readonly hosts: readonly string[];
  /** Unix seconds. */
  readonly clock: () => number;
  /** The time at which evidence is judged (default: that of `clock`). */
  readonly judgedAt?: () => number;
  /** Learns of every list, stored or fetched. No list that is older than one of these is taken. */
  readonly lists?: NewestLists | null;
  /** Keeps verified responses for the next start; null for memory only. */
  readonly store?: CertificateStore | null;
  /** Responses that an operator imported. Read again, if changed, whenever a host does not deliver. */
  readonly imports?: CertificateStore | null;
  /** Called with the errors of either store. */
  readonly warn?: (error: unknown) => void;
}

/**
 * Fetches certificates and revocation lists over HTTP, from configured hosts only and without redirects. Verified
 * responses are kept, and renewed after some time. The old response serves as long as it is valid: until the new one is
 * verified, and while the host does not deliver. Calls for the same URL share one request.
 */
export class CertificateCache implements CertificateFetcher {
  readonly #hosts: readonly string[];
  readonly #amdKdsUrls: readonly string[];
  /** null in commands, which wait for AMD's revocation list as for any response. */
  readonly #optional: OptionalLookups | null;
  readonly #judgedAt: () => number;
  readonly #lists: NewestLists | null;
  readonly #timing: Timing;
  readonly #waitMs: number;
  readonly #lookupMs: number;
  readonly #metrics: CertificateMetrics;
  readonly #client: CertificateClient;
  readonly #stored: StoredResponses;
  readonly #verified: RenewingCache<CachedResponse>;
  readonly #unverified: RenewingCache<CachedResponse>;

  constructor({
    hosts,
    amdKdsUrls = [],
    clock,
    judgedAt = clock,
    lists = null,
    requestMs = DEFAULT_REQUEST_MS,
    timing = SYSTEM_TIMING,
    signal = new AbortController().signal,
    store = null,
    imports = null,
    warn = () => undefined,
    metrics = new CertificateMetrics(),
    peerShare = 0.25,
    http = new HttpClient(),
    waitMs = DEFAULT_WAIT_MS,
    finishLookups = false,
  }: CertificateCacheOptions) {
    this.#hosts = hosts;
    this.#amdKdsUrls = amdKdsUrls;
    this.#optional = finishLookups ? new OptionalLookups(clock) : null;
    this.#judgedAt = judgedAt;
    this.#lists = lists;
    this.#timing = timing;
    this.#waitMs = waitMs;
    this.#lookupMs = finishLookups ? UNATTENDED_SECONDS * 1000 : waitMs;
    this.#metrics = metrics;
    this.#client = new CertificateClient({ clock, timing, requestMs, signal, peerShare, metrics, http });
    this.#stored = new StoredResponses({
      store,
      imports,
      warn,
      loaded: (read) => lists?.add(read, [...read, ...this.#newestFirst()]),
    });
    const endsAt = ({ validity }: CachedResponse): number => validity.endsAt;
    this.#verified = new RenewingCache({ ...KEPT, clock, judgedAt, endsAt });
    this.#unverified = new RenewingCache({ ...KEPT, clock, judgedAt, endsAt });
  }

  /** Loads the stored responses. They serve while a host does not deliver, as long as they are valid. Never rejects. */
  start(): Promise<void> {
    return this.#stored.load();
  }

  /** Resolves when all verified responses are on disk. */
  close(): Promise<void> {
    return this.#stored.close();
  }

  get stored(): Pick<StoredResponses, 'hasUnread' | 'loadUnread'> {
    return this.#stored;
  }

  /** The newest response to each request that machines have needed, or that an operator has imported. */
  held(): readonly CachedResponse[] {
    // Anybody can have a genuine certificate fetched that has ended.
    const verified = this.#verified.entries().filter(([, { value, keptAt }]) => keptAt <= value.validity.endsAt);
    const all = [...this.#stored.all(), ...verified.map(([, { value }]) => value)]
      .filter(({ validity }) => this.#judgedAt() - validity.endsAt < FORGOTTEN_SECONDS)
      .toSorted((a, b) => a.validity.issuedAt - b.validity.issuedAt);
    return [...new Map(all.map((response) => [cacheKeyOf(response), response])).values()];
  }

  allows(url: string): boolean {
    const isAllowed = isListed(url, this.#hosts);
    if (!isAllowed) this.#metrics.refused.add();
    return isAllowed;
  }

  async fetch(url: string, kind: CertificateSourceKind, sender: string | null = null): Promise<Uint8Array> {
    if (!isOfKeyService(kind) && !this.allows(url))
      throw new CollateralError('COLLATERAL_UNAVAILABLE', 'a certificate names a host that is not configured');
    const key = cacheKeyOf({ url, kind });
    const verified = this.#verified.get(key);
    const usable = verified?.isValid === true ? verified : null;
    const fresh = [this.#unverified.get(key), usable].find((entry) => entry?.isValid === true && !entry.isDue);
    if (fresh) {
      this.#metrics.cached.add({ kind });
      return fresh.value.body;
    }
    try {
      // A renewal is not charged to the sender: other callers may depend on the response.
      // Nor is AMD's list, or a sender could avoid it by using up its share.
      const payer = usable === null && kind !== 'amd-crl' ? sender : null;
      const read = (body: Uint8Array): CachedResponse => this.#accept(key, { url, kind, body });
      const lookUp = (): Promise<CachedResponse> =>
        this.#unverified.lookUp(key, async () => {
          // Nobody waits out a rate limit while an earlier response is still valid.
          const stored = await this.#stored.find(key);
          const earlier = usable?.value ?? stored;
          const canFallBack = earlier !== null && this.#judgedAt() <= earlier.validity.endsAt;
          const get = (from: string): Promise<CachedResponse> =>
            this.#client.get(from, kind, payer, canFallBack ? 0 : this.#lookupMs, read);
          return isOfKeyService(kind) ? fromAnyKeyService(url, this.#amdKdsUrls, get) : get(url);
        });
      if (kind === 'amd-crl' && this.#optional !== null) return (await this.#optional.attempt(key, lookUp)).body;
      return (await this.#inTime(lookUp(), key, url)).body;
    } catch (error) {
      if (!(error instanceof CollateralError)) throw error;
      const instead = this.#orNewestList(key, await this.#insteadOfHost(key, usable));
      if (instead === null) throw error;
      this.#metrics.stale.add({ kind });
      return instead.body;
    }
  }

  judge(url: string, kind: CertificateSourceKind, verified: boolean): void {
    const key = cacheKeyOf({ url, kind });
    const response = this.#unverified.get(key)?.value;
    if (response === undefined) return;
    this.#unverified.delete(key);
    const isFromDisk = this.#stored.holds(key, response);
    if (!verified) {
      if (!isFromDisk) this.#metrics.failures.add({ kind, code: 'COLLATERAL_REJECTED' });
      this.#verified.get(key)?.renewIn(SHORT_SECONDS);
    } else if (isFromDisk) {
      this.#verified.set(key, response, SHORT_SECONDS);
    } else {
      this.#verified.set(key, response, RENEW_SECONDS[kind] * (0.8 + 0.2 * this.#timing.random()));
      const inUse = this.#newestFirst();
      const known = [...inUse, ...this.#stored.all()];
      this.#lists?.add([response], known);
      const keys = new Set(known.map(cacheKeyOf));
      const evicted = this.#lists?.all().filter((list) => !keys.has(cacheKeyOf(list)));
      this.#stored.save([...inUse, ...(evicted ?? [])], key);
    }
  }

  #newestFirst(): readonly CachedResponse[] {
    return this.#verified
      .entries()
      .toReversed()
      .map(([, { value }]) => value);
  }

  /** AMD's list also serves after its end: a verdict may do without a current one, but not without a known revocation. */
  #orNewestList(key: string, found: CachedResponse | null): CachedResponse | null {
    const newest = this.#lists?.get(key);
    if (newest === undefined || (found !== null && found.validity.issuedAt >= newest.validity.issuedAt)) return found;
    this.#unverified.delete(key);
    return newest.kind === 'amd-crl' || this.#judgedAt() <= newest.validity.endsAt ? newest : null;
  }

  /**
   * Fails after the caller's time. The lookup goes on, and its response is kept until the caller can be expected back.
   */
  #inTime(lookup: Promise<CachedResponse>, key: string, url: string): Promise<CachedResponse> {
    return withTimeLimit(lookup, this.#waitMs, () => {
      lookup.then(() => this.#unverified.get(key)?.renewIn(UNATTENDED_SECONDS)).catch(() => undefined);
      throw new CollateralError('COLLATERAL_UNAVAILABLE', `${addressOf(url)} limits the request rate; try again later`);
    });
  }

  /** The response used when the host does not deliver: the verified one, or a newer one from disk. */
  async #insteadOfHost(key: string, usable: Renewable<CachedResponse> | null): Promise<CachedResponse | null> {
    const stored = await this.#stored.find(key);
    usable?.renewIn(SHORT_SECONDS);
    const known = usable?.value ?? null;
    if (stored === null || this.#judgedAt() > stored.validity.endsAt) return known;
    if (known !== null && stored.validity.issuedAt <= known.validity.issuedAt) return known;
    this.#keepUnverified(key, stored);
    return stored;
  }

  /** Takes a response of a host, which the caller has yet to verify. */
  #accept(key: string, { url, kind, body }: Omit<CachedResponse, 'validity'>): CachedResponse {
    const validity = validityOf(body, kind, url);
    const refused = (what: string): CollateralError =>
      new CollateralError('COLLATERAL_REJECTED', `${addressOf(url)} answered with ${what}`);
    if (isRevocationList(kind) && this.#judgedAt() > validity.endsAt)
      throw refused('a revocation list that has expired');
    // An attacker on the network could otherwise undo a revocation.
    const before = [this.#verified.get(key)?.value, this.#lists?.get(key)];
    if (isRevocationList(kind) && before.some((list) => validity.issuedAt < (list?.validity.issuedAt ?? 0)))
      throw refused('an older revocation list than before');
    const response = { url, kind, body, validity };
    this.#keepUnverified(key, response);
    return response;
  }

  /** Drops the oldest ones if there are too many bytes of them. */
  #keepUnverified(key: string, response: CachedResponse): void {
    this.#unverified.set(key, response, SHORT_SECONDS);
    let bytes = 0;
    for (const [other, { value }] of this.#unverified.entries().toReversed()) {
      bytes += value.body.length;
      if (bytes > MAX_UNVERIFIED_BYTES) this.#unverified.delete(other);
    }
  }
}
