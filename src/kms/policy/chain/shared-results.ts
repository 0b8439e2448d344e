import { BoundedMap } from '../../../lib/async/bounded-map.ts';

/** Milliseconds for which a failure is the result, so that an outage does not turn every call into a request. */
export const FAILURE_MS = 200;

/** Identical queries share one result, whether it is still awaited or not. */
export class SharedResults {
  readonly #kept = new BoundedMap<{ result: Promise<unknown>; until: number }>({
    capacity: 2048,
    maxKeyLength: 16_384,
  });
  readonly #now: () => number;

  constructor(now: () => number) {
    this.#now = now;
  }

  /** @param key identifies the type of the result too */
  get<T>(key: string, ask: () => Promise<T>): Promise<T> {
    const known = this.#kept.get(key);
    if (known !== undefined && this.#now() < known.until) return known.result as Promise<T>;
    const entry = { result: ask(), until: Infinity };
    entry.result.catch(() => (entry.until = this.#now() + FAILURE_MS));
    this.#kept.set(key, entry);
    return entry.result;
  }
}
