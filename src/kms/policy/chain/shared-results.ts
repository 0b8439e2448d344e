import { BoundedMap } from '../../../lib/async/bounded-map.js';

/** Milliseconds for which a failure is the answer, so that an outage does not turn every call into a request. */
export const FAILURE_MS = 200;

/** Identical questions share one answer, whether it is still awaited or not. */
export class Answers {
  readonly #kept = new BoundedMap<{ answer: Promise<unknown>; until: number }>({
    capacity: 2048,
    maxKeyLength: 16_384,
  });
  readonly #now: () => number;

  constructor(now: () => number) {
    this.#now = now;
  }

  /** @param question identifies the type of the answer too */
  get<T>(question: string, ask: () => Promise<T>): Promise<T> {
    const known = this.#kept.get(question);
    if (known !== undefined && this.#now() < known.until) return known.answer as Promise<T>;
    const entry = { answer: ask(), until: Infinity };
    entry.answer.catch(() => (entry.until = this.#now() + FAILURE_MS));
    this.#kept.set(question, entry);
    return entry.answer;
  }
}
