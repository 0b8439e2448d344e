import { isRevocationList } from '../../attestation/certificate-fetcher.ts';
import { type EndingKind, stateOf } from '../../lib/x509/ending.ts';
import type { CertificateCache } from './certificate-cache.ts';
import { cacheKeyOf } from './certificate-store.ts';
import type { NewestLists } from './newest-lists.ts';
import { publishedEnding } from './published-endings.ts';

/** Seconds between two rounds. A list that ends soon is asked for in each, any other only after `SELDOM_SECONDS`. */
const ROUND_SECONDS = 60;
const SELDOM_SECONDS = 6 * 3_600;

/**
 * Fetches the revocation lists in a cache while no machine asks for them. Otherwise a list that ends would not tell a
 * host that fails from a week in which no machine has booted.
 */
export class ListRefresh {
  readonly #cache: CertificateCache;
  readonly #lists: NewestLists;
  readonly #kinds: ReadonlySet<EndingKind>;
  readonly #clock: () => number;
  #roundAt = -Infinity;
  #allAt: number;
  #isRunning = false;

  /** @param clock unix seconds */
  constructor(cache: CertificateCache, lists: NewestLists, kinds: ReadonlySet<EndingKind>, clock: () => number) {
    [this.#cache, this.#lists, this.#kinds, this.#clock] = [cache, lists, kinds, clock];
    this.#allAt = clock();
  }

  /** Never rejects. */
  async runIfDue(): Promise<void> {
    const now = this.#clock();
    if (this.#isRunning || Math.abs(now - this.#roundAt) < ROUND_SECONDS) return;
    const isForAll = Math.abs(now - this.#allAt) >= SELDOM_SECONDS;
    [this.#isRunning, this.#roundAt, this.#allAt] = [true, now, isForAll ? now : this.#allAt];
    await this.#cache.stored.loadUnread();
    const due = this.#cache.held().filter((response) => {
      const { ending } = publishedEnding(response);
      if (ending === null || !isRevocationList(response.kind) || !this.#kinds.has(ending.kind)) return false;
      return isForAll || stateOf(ending, now) !== 'ok';
    });
    for (const { url, kind } of due) {
      // The cache counts a failure, and the list's end becomes a warning.
      const body = await this.#cache.fetch(url, kind).catch(() => null);
      if (body === null) continue;
      this.#lists.add([{ url, kind, body }], this.#cache.held());
      if (this.#lists.get(cacheKeyOf({ url, kind }))?.body === body) this.#cache.judge(url, kind, true);
    }
    this.#isRunning = false;
  }
}
