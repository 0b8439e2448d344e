import { resolve } from 'node:path';
import { oneAtATime } from '../async/one-at-a-time.ts';
import { withTimeLimit } from '../async/time-limit.ts';

/** Milliseconds that a caller waits for its turn and its work together. */
const PATIENCE_MS = 5_000;
/** Work begins a moment after its caller's timer, which may also fire early. */
const TIMER_ERROR_MS = 100;

/** The disk has not done the work in time. It may still do it, if it had begun. */
export class DiskStalled extends Error {}

/**
 * Runs the work on a disk that a service can do without, one piece at a time. libuv has four threads for all files, and
 * cannot take one back from a disk that hangs. So such a disk may hold only one, or it would stop the audit log too.
 */
export class DiskTurns {
  static readonly #byFolder = new Map<string, DiskTurns>();
  readonly #folder: string;
  readonly #inTurn = oneAtATime();
  /** When the work that runs began; null while there is none. */
  #begunAt: number | null = null;

  private constructor(folder: string) {
    this.#folder = folder;
  }

  /** The turns that all users of a configured folder in this process share. */
  static of(folder: string): DiskTurns {
    const path = resolve(folder);
    const turns = DiskTurns.#byFolder.get(path) ?? new DiskTurns(folder);
    DiskTurns.#byFolder.set(path, turns);
    return turns;
  }

  /** True while work that was given up keeps this process from ending by itself. */
  static get isAnyStalled(): boolean {
    return [...DiskTurns.#byFolder.values()].some((turns) => turns.#isStalled);
  }

  get #isStalled(): boolean {
    return this.#begunAt !== null && performance.now() - this.#begunAt >= PATIENCE_MS - TIMER_ERROR_MS;
  }

  /** @throws DiskStalled, at once while earlier work is overdue; what `work` throws */
  async run<T>(work: () => Promise<T>): Promise<T> {
    let isGivenUp = false;
    const giveUp = (): never => {
      isGivenUp = true;
      throw new DiskStalled(`the disk of ${this.#folder} did not respond within ${PATIENCE_MS} ms`);
    };
    if (this.#isStalled) giveUp();
    const done = this.#inTurn(async () => {
      if (isGivenUp) giveUp();
      this.#begunAt = performance.now();
      try {
        return await work();
      } finally {
        this.#begunAt = null;
      }
    });
    return withTimeLimit(done, PATIENCE_MS, giveUp);
  }
}
