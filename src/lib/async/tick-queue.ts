/**
 * Runs one task per event-loop tick, in order, so that a burst leaves time for everything else. A task must not throw.
 */
export class TickQueue {
  readonly #tasks: (() => void)[] = [];
  #running = false;

  add(task: () => void): void {
    this.#tasks.push(task);
    if (this.#running) return;
    this.#running = true;
    setImmediate(this.#turn);
  }

  readonly #turn = (): void => {
    const task = this.#tasks.shift();
    // Scheduled before the task runs: should it throw all the same, the queue goes on.
    if (this.#tasks.length > 0) setImmediate(this.#turn);
    else this.#running = false;
    task?.();
  };
}
