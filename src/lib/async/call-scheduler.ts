import { ServiceError } from '../errors/service-error.js';
import { Trace, withTrace } from '../log/trace.js';

/** A small call costs about as much as the HTTP handling around it, a large one several times as much. */
export type CallSize = 'small' | 'large';

export interface CallTurnsOptions {
  /** Monotonic clock, milliseconds (default: the process's own). */
  readonly now?: () => number;
  /**
   * Calls that may wait at the same time (default 200). Each also counts as a call in flight of its listener, which
   * allows 1,024. The rest stays free for calls that wait for something else, so that a listener with a full queue still
   * answers them.
   */
  readonly waiting?: number;
}

/**
 * Milliseconds per event-loop tick in which calls run at once; later ones are queued. Calls made one after the other
 * never wait.
 */
const AT_ONCE_MS = 2;
const WAITING = 200;
/**
 * Queued calls that begin in one tick. They then take each of their steps together, with warm CPU caches, which saves a
 * fifth of a certificate's cost. Their later steps are not timed, so their number is limited too.
 */
const TOGETHER = 8;

/**
 * Runs a process's expensive calls so that a burst does not block the event loop until all are done. Calls run at once
 * within a time budget per event-loop tick; further ones are queued and run a few per tick, first come, first served.
 * Small calls overtake queued large ones: they queue only when the budget is used up.
 */
export class CallScheduler {
  readonly #waiting: (() => void)[] = [];
  readonly #now: () => number;
  readonly #limit: number;
  /** Start of the first call run at once in this tick; null when there was none. */
  #since: number | null = null;
  /** Milliseconds that the calls run at once in this tick took, without the HTTP handling between them. */
  #spent = 0;

  constructor({ now = () => performance.now(), waiting = WAITING }: CallTurnsOptions = {}) {
    this.#now = now;
    this.#limit = waiting;
  }

  /**
   * Returns the result of `work`: directly when it runs at once, else as a promise. An error of `work` affects this
   * call alone. `signal` is called only when the call has to wait; if it has aborted by the time of its turn, `work` is
   * skipped and the promise rejects with the reason of the signal.
   * @throws ServiceError RESOURCE_EXHAUSTED for a large call when the queue is full; a small one then runs at once
   */
  run<T>(size: CallSize, work: () => T | Promise<T>, signal: () => AbortSignal): T | Promise<T> {
    const isFull = this.#waiting.length >= this.#limit;
    const now = this.#now();
    // Queuing saves a small call none of its HTTP handling, and costs more than a cached key does. A large call goes on
    // after it has returned a promise, so all elapsed time counts for it.
    const runsAtOnce =
      size === 'small'
        ? isFull || this.#spent < AT_ONCE_MS
        : this.#waiting.length === 0 && now - (this.#since ?? now) < AT_ONCE_MS;
    if (runsAtOnce) return this.#runAtOnce(work, now);
    if (isFull) throw new ServiceError('RESOURCE_EXHAUSTED', 'too many calls wait for their turn');
    return this.#wait(work, signal());
  }

  #runAtOnce<T>(work: () => T, from: number): T {
    if (this.#since === null) setImmediate(this.#nextTurn);
    this.#since ??= from;
    try {
      return work();
    } finally {
      this.#spent += this.#now() - from;
    }
  }

  readonly #nextTurn = (): void => {
    this.#since = null;
    this.#spent = 0;
  };

  #wait<T>(work: () => T | Promise<T>, signal: AbortSignal): Promise<T> {
    if (this.#waiting.length === 0) setImmediate(this.#runWaiting);
    const trace = Trace.current;
    return new Promise((resolve, reject) => {
      this.#waiting.push(() => {
        try {
          signal.throwIfAborted();
          resolve(withTrace(trace, work));
        } catch (error) {
          reject(error);
        }
      });
    });
  }

  readonly #runWaiting = (): void => {
    const until = this.#now() + AT_ONCE_MS;
    let left = TOGETHER;
    do this.#waiting.shift()?.();
    while (--left > 0 && this.#waiting.length > 0 && this.#now() < until);
    if (this.#waiting.length > 0) setImmediate(this.#runWaiting);
  };
}
