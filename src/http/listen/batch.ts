/** Milliseconds that the first piece of work waits for others. */
const MAX_WAIT_MS = 10;
/** Bounds the time for which a batch blocks the event loop. */
const MAX_SIZE = 16;

/**
 * Collects work to run it back to back. A call served between two TLS handshakes finds the CPU's caches cold, and
 * syncs the audit log for itself alone.
 */
export class Batch {
  readonly #waiting: (() => void)[] = [];
  #timer: NodeJS.Timeout | undefined;

  /** @param isLast no more work is in sight, so all runs at once. `work` must not throw */
  add(work: () => void, isLast: boolean): void {
    this.#waiting.push(work);
    if (isLast || this.#waiting.length >= MAX_SIZE) this.#run();
    else this.#timer ??= setTimeout(() => this.#run(), MAX_WAIT_MS);
  }

  #run(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    for (const work of this.#waiting.splice(0)) work();
  }
}
