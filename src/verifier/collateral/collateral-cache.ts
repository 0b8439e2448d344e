import {
  type CollateralGetter,
  collateralKey,
  collateralRequestFromKey,
  type CollateralRequest,
  type QuoteCollateral,
} from '../../attestation/collateral.ts';
import { type AcceptedCollateral, isOlder } from '../../attestation/dcap/accept-collateral.ts';
import { backoff, type BackoffRange } from '../../lib/async/backoff.ts';
import { type Renewable, RenewingCache } from '../../lib/async/renewing-cache.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { type CollateralSource, refusedIn } from './collateral-source.ts';
import { type Merging, withNewerParts, withoutOlderParts } from './newest-parts.ts';
import { StoredCollateral, type StoredCollateralOptions } from './stored-collateral.ts';
import type { StoredRevocations } from './stored-revocations.ts';

/** Kinds of platform kept. Anybody who has a genuine quote can add one. */
const KEPT = { capacity: 64, maxKeyLength: 64 };
/** Kinds of platform fetched at the same time. Anybody can ask for any. */
const MAX_PENDING = 16;
/** Milliseconds between checks for entries due for a refresh. */
const TICK_MS = 30_000;
/** Seconds, at most, until collateral from disk, whose age is unknown, is fetched again. */
const AFTER_DISK_SECONDS = 60;
/** Seconds between attempts to refresh while no service delivers. */
const RETRY: BackoffRange = { first: 60, most: 3_600 };

export interface CollateralCacheOptions extends StoredCollateralOptions {
  /** Delivers only what it has checked. */
  readonly source: CollateralSource;
  /** Both `source` and `accept` must judge through its `accepting`. */
  readonly revocations: StoredRevocations;
  /** Unix seconds. */
  readonly clock: () => number;
  /** At least 0, less than 1. */
  readonly random: () => number;
  /**
   * Seconds after which collateral is fetched again although it is still valid: revocations should not take a month to
   * arrive.
   */
  readonly refreshSeconds: number;
}

/** Values for the metrics. */
export interface CacheState {
  readonly entries: number;
  /** Seconds since the oldest entry was confirmed, and until the first one ends; null when there is none. */
  readonly oldestSeconds: number | null;
  readonly firstEndSeconds: number | null;
}

/**
 * Caches collateral per kind of platform, in memory and on disk, until a part of it expires. Long before that it is
 * refreshed, requested or not. It is kept until collateral at least as new is accepted in its place: services that are
 * unreachable, lie or lag behind must not stop a KMS. Calls for the same collateral share one fetch.
 */
export class CollateralCache implements CollateralGetter {
  readonly #options: CollateralCacheOptions;
  readonly #cache: RenewingCache<AcceptedCollateral>;
  readonly #stored: StoredCollateral;
  #timer: NodeJS.Timeout | null = null;
  #refreshing: Promise<void> | null = null;

  constructor(options: CollateralCacheOptions) {
    this.#options = options;
    const { clock, judgedAt } = options;
    this.#cache = new RenewingCache({ ...KEPT, clock, judgedAt, endsAt: ({ validUntil }) => validUntil });
    this.#stored = new StoredCollateral(options);
  }

  /** @throws CollateralError, and whatever `genuine` throws */
  async getCollateral(wanted: CollateralRequest, genuine?: () => void): Promise<QuoteCollateral> {
    const key = collateralKey(wanted);
    const known = this.#entry(key, wanted);
    if (known?.isValid === true) return known.value.collateral;
    genuine?.();
    const found = await this.#lookUp(key, async () => {
      await this.#options.revocations.load();
      const stored = await this.#stored.read(key, wanted);
      return this.#fromDisk(key, wanted, stored) ?? this.#fetch(key, wanted, stored);
    });
    return found.collateral;
  }

  /** Loads collateral from disk and starts to refresh it regularly, until `close`. */
  async start(): Promise<void> {
    await this.#options.revocations.load();
    for (const key of await this.#stored.keys()) {
      const wanted = collateralRequestFromKey(key);
      if (wanted === null) continue;
      const stored = await this.#stored.read(key, wanted);
      if (stored !== null && this.#fromDisk(key, wanted, stored) === null)
        this.#options.warn(
          'collateral on disk is not used',
          key,
          new CollateralError('COLLATERAL_REJECTED', 'it has ended'),
        );
    }
    this.#timer = setInterval(() => void this.refreshDue(), TICK_MS).unref();
  }

  /** Resolves when everything accepted so far is on disk. */
  async close(): Promise<void> {
    if (this.#timer !== null) clearInterval(this.#timer);
    await this.#stored.close();
    await this.#options.revocations.close();
  }

  /** Fetches whatever is due, one after another. Never rejects. */
  refreshDue(): Promise<void> {
    this.#refreshing ??= this.#refresh().finally(() => (this.#refreshing = null));
    return this.#refreshing;
  }

  /** Fetches everything anew, for a source that is known to have changed. Never rejects. */
  async refreshAll(): Promise<void> {
    await this.#refreshing;
    for (const [, entry] of this.#cache.entries()) entry.renewIn(0);
    await this.refreshDue();
  }

  async #refresh(): Promise<void> {
    await this.#options.revocations.load();
    for (const [key, entry] of this.#cache.entries()) {
      const wanted = collateralRequestFromKey(key);
      // A revocation makes an entry due: its successor is needed.
      if (wanted === null || (!entry.isDue && this.#entry(key, wanted) === entry)) continue;
      await this.#lookUp(key, async () => this.#fetch(key, wanted, await this.#stored.read(key, wanted))).catch(
        (error: unknown) => this.#refreshFailed(key, wanted, entry, error),
      );
    }
  }

  get state(): CacheState {
    const now = this.#options.clock();
    const entries = this.#cache.entries().map(([, entry]) => entry);
    const least = (values: readonly number[]): number | null => (values.length === 0 ? null : Math.min(...values));
    const oldest = least(entries.map(({ keptAt }) => keptAt));
    const firstEnd = least(entries.map(({ value }) => value.validUntil));
    return {
      entries: entries.length,
      oldestSeconds: oldest === null ? null : Math.max(0, now - oldest),
      firstEndSeconds: firstEnd === null ? null : firstEnd - now,
    };
  }

  /** Highest TCB recovery number (`tcbEvaluationDataNumber`) of the entries; 0 without any. */
  get recovery(): number {
    return Math.max(0, ...this.#cache.entries().map(([, { value }]) => value.tcbInfo.tcbEvaluationDataNumber));
  }

  #lookUp(key: string, obtain: () => Promise<AcceptedCollateral>): Promise<AcceptedCollateral> {
    return this.#cache.lookUp(key, async () => {
      if (this.#cache.lookups >= MAX_PENDING)
        throw new CollateralError(
          'COLLATERAL_UNAVAILABLE',
          `collateral of ${MAX_PENDING} kinds of platform is being fetched already`,
        );
      return obtain();
    });
  }

  /**
   * Replaces each part of the entry and the file that is not newer. If a newer one has ended, the answer is refused.
   * @returns the collateral then in use
   */
  async #fetch(key: string, wanted: CollateralRequest, stored: AcceptedCollateral | null): Promise<AcceptedCollateral> {
    const { source, warn } = this.#options;
    const refused = stored === null ? await this.#stored.readRefused(key, wanted) : null;
    let newest: AcceptedCollateral | null = null;
    const kept = await source.fetch(wanted, (fetched) => {
      // The answer may have revoked the signer of either.
      const known = this.#entry(key, wanted)?.value ?? null;
      const onDisk = this.#withRevocations(stored, wanted);
      newest = known === null || (onDisk !== null && this.#replaces(onDisk, known)) ? onDisk : known;
      const merging = this.#merging(wanted);
      const arriving = refused === null ? fetched : withNewerParts(fetched, refused, merging);
      const best = newest === null ? arriving : withoutOlderParts(arriving, newest, merging);
      const [sent, used] = [fetched, best].map(({ tcbInfo }) => tcbInfo.tcbEvaluationDataNumber);
      if (sent !== used)
        warn(
          "Intel's ratings were not refreshed",
          key,
          new CollateralError(
            'COLLATERAL_REJECTED',
            `edition ${sent} arrived, but edition ${used} is later by number or by date, and stays in use`,
          ),
        );
      return best;
    });
    this.#cache.set(key, kept, this.#interval(kept));
    if (kept !== newest) this.#stored.write(key, wanted, kept);
    return kept;
  }

  /** Takes collateral from disk into use; null when there is none, it has ended, or the entry is not older. */
  #fromDisk(key: string, wanted: CollateralRequest, stored: AcceptedCollateral | null): AcceptedCollateral | null {
    const { judgedAt, random } = this.#options;
    const known = this.#entry(key, wanted)?.value;
    if (stored === null || judgedAt() > stored.validUntil) return null;
    if (known !== undefined && !this.#replaces(stored, known)) return null;
    this.#cache.set(key, stored, AFTER_DISK_SECONDS * random());
    return stored;
  }

  /** The entry, with every revocation that is known by now. It is dropped if that leaves it without a signer. */
  #entry(key: string, wanted: CollateralRequest): Renewable<AcceptedCollateral> | undefined {
    const entry = this.#cache.get(key);
    const set = this.#withRevocations(entry?.value ?? null, wanted);
    if (entry === undefined || set === entry.value) return entry;
    if (set === null) this.#cache.delete(key);
    else this.#cache.set(key, set, RETRY.first);
    return this.#cache.get(key);
  }

  /** null for a set that does not verify with them. */
  #withRevocations(set: AcceptedCollateral | null, wanted: CollateralRequest): AcceptedCollateral | null {
    const { revocations, accept, warn } = this.#options;
    if (set === null || revocations.applyTo(set.collateral) === set.collateral) return set;
    try {
      return accept(set.collateral, wanted);
    } catch (error) {
      if (!(error instanceof CollateralError)) throw error;
      warn('collateral is no longer used', collateralKey(wanted), error);
      return null;
    }
  }

  #merging(wanted: CollateralRequest): Merging {
    const { accept, judgedAt } = this.#options;
    return { accept: (collateral) => accept(collateral, wanted), now: judgedAt() };
  }

  #replaces(stored: AcceptedCollateral, known: AcceptedCollateral): boolean {
    const now = this.#options.judgedAt();
    return isOlder(known, stored, now) && !isOlder(stored, known, now);
  }

  /**
   * Seconds until the next refresh: at most half of the remaining validity, so that there is time for many attempts.
   */
  #interval({ validUntil }: AcceptedCollateral): number {
    const { clock, random, refreshSeconds } = this.#options;
    return Math.min(refreshSeconds, (validUntil - clock()) / 2) * (0.8 + 0.2 * random());
  }

  async #refreshFailed(
    key: string,
    wanted: CollateralRequest,
    entry: Renewable<AcceptedCollateral>,
    error: unknown,
  ): Promise<void> {
    this.#options.warn('collateral could not be refreshed', key, error);
    entry.failures++;
    entry.renewIn(backoff(entry.failures, RETRY, this.#options.random));
    // On a site without a network, an operator may have put newer collateral on disk.
    this.#fromDisk(key, wanted, await this.#stored.read(key, wanted));
    const [held, refused] = [this.#entry(key, wanted)?.value, refusedIn(error)];
    if (held === undefined || refused === null) return;
    const best = withNewerParts(held, refused, this.#merging(wanted));
    if (best === held) return;
    this.#cache.set(key, best, RETRY.first);
    this.#stored.write(key, wanted, best);
  }
}
