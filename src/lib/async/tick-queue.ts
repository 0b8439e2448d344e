/**
 * Runs a few tasks per event-loop tick, in order, so that a burst leaves time for everything else. A task must not throw.
 */
export class TickQueue {
  readonly #tasks: (() => void)[] = [];
  readonly #perTick: number;
  /** Each immediate runs one task. There are never more of them than tasks. */
  #immediates = 0;

  constructor(perTick = 1) {
    this.#perTick = perTick;
  }

  add(task: () => void): void {
    this.#tasks.push(task);
    if (this.#immediates === this.#perTick) return;
    this.#immediates++;
    setImmediate(this.#turn);
  }

  readonly #turn = (): void => {
    const task = this.#tasks.shift();
    // Scheduled before the task runs: should it throw all the same, the queue goes on.
    if (this.#tasks.length >= this.#immediates) setImmediate(this.#turn);
    else this.#immediates--;
    task?.();
  };
}
