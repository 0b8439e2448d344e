export interface RecentOptions {
  /** Milliseconds for which a value is used again (default for ever). */
  readonly maxAgeMs?: number;
  /** Milliseconds, by default a monotonic clock. */
  readonly now?: () => number;
  /** Counter of changes to the value's inputs; a value from another generation is outdated. */
  readonly generation?: () => number;
}

interface Made<T> {
  readonly value: Promise<T>;
  readonly at: number;
  readonly generation: number;
}

/**
 * Uses an expensive value again until it is too old or outdated. Calls at the same time share one computation. Failures
 * are not kept: the next call tries again.
 */
export class Recent<T> {
  readonly #make: () => Promise<T>;
  readonly #options: Required<RecentOptions>;
  #last: Made<T> | null = null;

  constructor(
    make: () => Promise<T>,
    { maxAgeMs = Number.POSITIVE_INFINITY, now = () => performance.now(), generation = () => 0 }: RecentOptions = {},
  ) {
    this.#make = make;
    this.#options = { maxAgeMs, now, generation };
  }

  async get(): Promise<T> {
    return this.#current().value;
  }

  /** The same with the milliseconds since its computation began. */
  async getWithAge(): Promise<{ readonly value: T; readonly ageMs: number }> {
    const { value, at } = this.#current();
    return { value: await value, ageMs: this.#options.now() - at };
  }

  #current(): Made<T> {
    const { maxAgeMs, now, generation } = this.#options;
    const last = this.#last;
    // Below 0 when the clock was set back.
    const age = now() - (last?.at ?? 0);
    if (last !== null && last.generation === generation() && age >= 0 && age <= maxAgeMs) return last;
    const made = { value: this.#make(), at: now(), generation: generation() };
    made.value.catch(() => {
      if (this.#last === made) this.#last = null;
    });
    this.#last = made;
    return made;
  }
}
