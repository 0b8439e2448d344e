import type { CollateralError } from '../../lib/errors/collateral-error.ts';
import { Counter } from '../../lib/metrics/counter.ts';
import { gauge, type Metric } from '../../lib/metrics/metric.ts';
import type { CacheState } from './collateral-cache.ts';

/** Metrics of collateral: results of each address, and the age of the cached collateral. */
export class CollateralMetrics {
  readonly #fetches = new Counter('dstack_collateral_fetches_total', 'Times a collateral service was asked.');
  readonly #failures = new Counter(
    'dstack_collateral_fetch_failures_total',
    'Times it did not deliver, by its place in the configuration.',
    [],
  );

  /**
   * Counts one request to an address.
   * @param endpoint its position in the configuration, from 0
   */
  count(endpoint: number, error: CollateralError | null): void {
    this.#fetches.add();
    if (error !== null) this.#failures.add({ endpoint: String(endpoint), code: error.code });
  }

  metrics({ entries, oldestSeconds, firstEndSeconds }: CacheState): readonly Metric[] {
    return [
      this.#fetches,
      this.#failures,
      gauge('dstack_collateral_entries', 'Kinds of platform collateral is kept for.', entries),
      gauge(
        'dstack_collateral_oldest_age_seconds',
        'Seconds since the oldest of it was fetched.',
        wholeSeconds(oldestSeconds),
      ),
      gauge(
        'dstack_collateral_next_update_seconds',
        'Seconds until the first of it ends.',
        wholeSeconds(firstEndSeconds),
      ),
    ];
  }
}

function wholeSeconds(seconds: number | null): number | null {
  return seconds === null ? null : Math.floor(seconds);
}
