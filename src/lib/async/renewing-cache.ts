import { BoundedMap, type MapBounds } from './bounded-map.ts';

export interface RenewingCacheOptions<T> extends MapBounds {
  /** Unix seconds. */
  readonly clock: () => number;
  /** The time that decides whether a value has ended, if it is not that of `clock`. */
  readonly judgedAt?: () => number;
  /** Last unix second at which a value may be used. */
  readonly endsAt: (value: T) => number;
}

/**
 * Cache of values that may be used until they end, and are renewed long before. The value in use stays until a new one
 * takes its place, so a source that is away for a while goes unnoticed.
 */
export class RenewingCache<T extends object> {
  readonly #options: RenewingCacheOptions<T>;
  readonly #entries: BoundedMap<Renewable<T>>;
  readonly #lookups = new Map<string, Promise<T>>();

  constructor(options: RenewingCacheOptions<T>) {
    this.#options = options;
    this.#entries = new BoundedMap(options);
  }

  /** The value kept under `key`, also one that has ended: a clock that was ahead may be set right again. */
  get(key: string): Renewable<T> | undefined {
    return this.#entries.get(key);
  }

  /** @param renewIn seconds until the value is due for renewal */
  set(key: string, value: T, renewIn: number): void {
    const { clock, judgedAt = clock, endsAt } = this.#options;
    const end = endsAt(value);
    const entry = new Renewable(value, () => judgedAt() <= end, clock);
    entry.renewIn(renewIn);
    this.#entries.set(key, entry);
  }

  delete(key: string): void {
    this.#entries.delete(key);
  }

  /** All values, least recently used first. */
  entries(): readonly (readonly [key: string, value: Renewable<T>])[] {
    return this.#entries.entries();
  }

  /** Number of keys that are being looked up. */
  get lookups(): number {
    return this.#lookups.size;
  }

  /** Runs `lookUp`, or joins the one that is running for the same key. Keeps nothing: not every result is good. */
  lookUp(key: string, lookUp: () => Promise<T>): Promise<T> {
    const running = this.#lookups.get(key);
    if (running !== undefined) return running;
    const started = lookUp().finally(() => this.#lookups.delete(key));
    this.#lookups.set(key, started);
    return started;
  }
}

/** A cached value and the time of its renewal. */
export class Renewable<T> {
  readonly value: T;
  /** When it was kept, unix seconds. */
  readonly keptAt: number;
  /** Failed renewals, counted by whoever renews. */
  failures = 0;
  readonly #isValid: () => boolean;
  readonly #clock: () => number;
  #renewAt = 0;
  #decidedAt = 0;

  constructor(value: T, isValid: () => boolean, clock: () => number) {
    this.value = value;
    this.keptAt = clock();
    this.#isValid = isValid;
    this.#clock = clock;
  }

  /** True while the value may be used. */
  get isValid(): boolean {
    return this.#isValid();
  }

  /** Also true when the clock was set back to before the decision, since the renewal is then too far away. */
  get isDue(): boolean {
    const now = this.#clock();
    return now >= this.#renewAt || now < this.#decidedAt;
  }

  /** Decides anew when the value is due, e.g. after a failed renewal. */
  renewIn(seconds: number): void {
    this.#decidedAt = this.#clock();
    this.#renewAt = this.#decidedAt + seconds;
  }
}
