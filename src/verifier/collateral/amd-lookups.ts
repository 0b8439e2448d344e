import { withTimeLimit } from '../../lib/async/time-limit.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { firstDelivered } from './collateral-source.ts';

/** Milliseconds that a verification waits for a revocation list, which it can do without. */
const PATIENCE_MS = 3_000;
/** Seconds for which a list is not asked for again after a failure. */
const REST_SECONDS = 60;

/**
 * Asks key services in order until one delivers.
 * @param url a request to the first service
 * @param services base URLs, up to and including `/vcek/v1`
 * @throws CollateralError of the first service
 */
export async function fromAnyKeyService<T>(
  url: string,
  services: readonly string[],
  get: (url: string) => Promise<T>,
): Promise<T> {
  const [, vlek, path = ''] = /(\/vlek\/v1)?(\/[^/]+\/[^/]+)$/.exec(url) ?? [];
  const others = services
    .slice(1)
    .map((base) => base.replace(/\/+$/, '').replace(/\/vcek\/v1$/, (vcek) => vlek ?? vcek) + path);
  return firstDelivered([url, ...others], get);
}

/** Keeps a missing revocation list from slowing every verification at a site that cannot reach AMD. */
export class OptionalLookups {
  readonly #clock: () => number;
  /** By path: at most two for each product line. */
  readonly #failedAt = new Map<string, number>();

  /** @param clock unix seconds */
  constructor(clock: () => number) {
    this.#clock = clock;
  }

  /** A lookup that takes too long goes on, for the next caller. @throws CollateralError */
  async attempt<T>(path: string, lookUp: () => Promise<T>): Promise<T> {
    if (Math.abs(this.#clock() - (this.#failedAt.get(path) ?? -Infinity)) < REST_SECONDS) throw unavailable();
    try {
      return await withTimeLimit(lookUp(), PATIENCE_MS, () => Promise.reject(unavailable()));
    } catch (error) {
      this.#failedAt.set(path, this.#clock());
      throw error;
    }
  }
}

function unavailable(): CollateralError {
  return new CollateralError('COLLATERAL_UNAVAILABLE', "AMD's revocation list was not delivered in time");
}
