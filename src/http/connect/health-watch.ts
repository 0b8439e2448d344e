/** Milliseconds between two checks while anybody watches. */
const INTERVAL_MS = 500;

/** Follows the health of a listener with one check at a time, however many clients watch. */
export class HealthWatch {
  readonly #serving: () => boolean | Promise<boolean>;
  readonly #waiting = new Set<(serving: boolean) => void>();
  #isPolling = false;

  constructor(serving: () => boolean | Promise<boolean>) {
    this.#serving = serving;
  }

  /** The current state, then each change. The last state, once `signal` is aborted, is false. */
  async *states(signal: AbortSignal): AsyncIterable<boolean> {
    let state = await this.#check();
    yield state;
    while (await this.#changes(state, signal)) yield (state = !state);
    if (state) yield false;
  }

  /** Resolves with true at a change, and with false when aborted. */
  #changes(from: boolean, signal: AbortSignal): Promise<boolean> {
    if (signal.aborted) return Promise.resolve(false);
    return new Promise((resolve) => {
      const done = (): void => {
        this.#waiting.delete(compare);
        signal.removeEventListener('abort', done);
        resolve(!signal.aborted);
      };
      const compare = (serving: boolean): void => {
        if (serving !== from) done();
      };
      signal.addEventListener('abort', done);
      this.#waiting.add(compare);
      this.#schedule();
    });
  }

  #schedule(): void {
    if (this.#isPolling || this.#waiting.size === 0) return;
    this.#isPolling = true;
    setTimeout(() => void this.#poll(), INTERVAL_MS).unref();
  }

  async #poll(): Promise<void> {
    const serving = this.#waiting.size > 0 && (await this.#check());
    for (const compare of this.#waiting) compare(serving);
    this.#isPolling = false;
    this.#schedule();
  }

  async #check(): Promise<boolean> {
    try {
      return await this.#serving();
    } catch {
      return false;
    }
  }
}
