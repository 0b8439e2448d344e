import { ServiceError } from '../errors/service-error.ts';
import { Trace, withTrace } from '../log/trace.ts';

/** A small call costs about as much as the HTTP handling around it, a large one several times as much. */
export type CallSize = 'small' | 'large';

export type Abortable = Pick<AbortSignal, 'throwIfAborted'>;

export interface CallTurnsOptions {
  /** Monotonic clock, milliseconds (default: the process's own). */
  readonly now?: () => number;
  /** Calls that may wait at the same time (default 800). */
  readonly waiting?: number;
  /** Counts the connections that the process has accepted. */
  readonly connections?: () => number;
}

/**
 * Each waiting call also counts as a call in flight of its listener. A caller's share of those must be larger, so that
 * a listener with a full queue still answers the calls that wait for something else.
 */
const MAX_WAITING = 800;
/**
 * Milliseconds per event-loop tick in which calls run at once, and again in which each queue's calls begin. Calls made
 * one after the other never wait. Ticks must be short, because libuv accepts only one connection in each.
 */
const AT_ONCE_MS = 2;
/**
 * Milliseconds for which a waiting small call may be overtaken. Running at once costs less than queuing, but without
 * this limit the same callers would run at once in every tick while the others wait.
 */
const OVERTAKEN_MS = 60;
/** Milliseconds per tick in which a full queue makes room for large calls. */
const MAKING_ROOM_MS = 100;
/**
 * Queued large calls that begin in one tick. They then take each of their steps together, with warm CPU caches, which
 * saves a fifth of a certificate's cost. Their later steps are not timed, so their number is limited too.
 */
const TOGETHER = 8;

/**
 * Large calls wait while each tick brings a new connection, up to either limit. Otherwise each tick would accept one connection and
 * run its large call, and a crowd would wait in the kernel's queue, where a small call cannot pass it.
 */
const ACCEPTING = { ticks: 128, ms: 250 };

interface WaitingCall {
  readonly since: number;
  readonly begin: () => void;
}

/**
 * Runs a process's expensive calls so that a burst does not block the event loop until all are done. Calls run at once
 * within a time budget per event-loop tick. Further ones are queued and run a few per tick, first come, first served.
 * Each size has its own queue, so small calls do not wait for large ones.
 */
export class CallScheduler {
  readonly #waiting: Readonly<Record<CallSize, WaitingCall[]>> = { small: [], large: [] };
  readonly #now: () => number;
  readonly #limit: number;
  /** Start of the first call that came in this tick; null when there was none. */
  #since: number | null = null;
  /** Milliseconds that the calls run at once in this tick took, without the HTTP handling between them. */
  #spent = 0;
  #hasNextTurn = false;
  readonly #connections: () => number;
  /** Their count at the last turn, and whether it had risen then. */
  #accepted = 0;
  #isAccepting = false;
  /** Since when, and for how many ticks, large calls have waited for new connections. */
  #yielding: { readonly since: number; ticks: number } | null = null;

  constructor({ now = () => performance.now(), waiting = MAX_WAITING, connections = () => 0 }: CallTurnsOptions = {}) {
    this.#now = now;
    this.#limit = waiting;
    this.#connections = connections;
  }

  /**
   * Returns the result of `work`: directly when it runs at once, else as a promise. An error of `work` affects this
   * call alone. `signal` is called only when the call has to wait; if it has aborted by the time of its turn, `work` is
   * skipped and the promise rejects with the reason of the signal.
   * @throws ServiceError RESOURCE_EXHAUSTED for a large call when the queue is full, and this tick has no time left
   */
  run<T>(size: CallSize, work: () => T | Promise<T>, signal: () => Abortable): T | Promise<T> {
    const now = this.#now();
    this.#since ??= now;
    const tickMs = now - this.#since;
    this.#wantNextTurn();
    const { small, large } = this.#waiting;
    // A large call goes on after it has returned a promise, so all elapsed time counts for it.
    const runsAtOnce =
      size === 'small'
        ? this.#spent < AT_ONCE_MS && now - (small[0]?.since ?? now) < OVERTAKEN_MS
        : large.length === 0 && tickMs < AT_ONCE_MS && !this.#isAccepting;
    if (runsAtOnce) return this.#runAtOnce(work, now);

    if (small.length + large.length >= this.#limit) {
      if (size === 'large' && tickMs >= MAKING_ROOM_MS)
        throw new ServiceError('RESOURCE_EXHAUSTED', 'too many calls wait for their turn');
      // Refused callers come straight back, and their refusals would take the time of those that wait.
      const oldest = this.#waiting[size].shift();
      if (oldest === undefined) return this.#runAtOnce(work, now);
      oldest.begin();
    }
    return this.#wait(this.#waiting[size], work, signal(), now);
  }

  #runAtOnce<T>(work: () => T, from: number): T {
    try {
      return work();
    } finally {
      this.#spent += this.#now() - from;
    }
  }

  #wait<T>(queue: WaitingCall[], work: () => T | Promise<T>, signal: Abortable, since: number): Promise<T> {
    const trace = Trace.current;
    return new Promise((resolve, reject) => {
      const begin = (): void => {
        try {
          signal.throwIfAborted();
          resolve(withTrace(trace, work));
        } catch (error) {
          reject(error);
        }
      };
      queue.push({ since, begin });
    });
  }

  #wantNextTurn(): void {
    if (this.#hasNextTurn) return;
    this.#hasNextTurn = true;
    setImmediate(this.#nextTurn);
  }

  readonly #nextTurn = (): void => {
    this.#hasNextTurn = false;
    this.#since = null;
    this.#spent = 0;
    const { small, large } = this.#waiting;
    this.#beginSome(small, Infinity);
    const accepted = this.#connections();
    this.#isAccepting = accepted !== this.#accepted;
    this.#accepted = accepted;
    if (!this.#yieldsToConnections()) {
      this.#yielding = null;
      this.#beginSome(large, TOGETHER);
    }
    if (small.length + large.length > 0) this.#wantNextTurn();
  };

  #yieldsToConnections(): boolean {
    if (this.#waiting.large.length === 0 || !this.#isAccepting) return false;
    const now = this.#now();
    this.#yielding ??= { since: now, ticks: 0 };
    return ++this.#yielding.ticks < ACCEPTING.ticks && now - this.#yielding.since < ACCEPTING.ms;
  }

  #beginSome(queue: WaitingCall[], most: number): void {
    if (queue.length === 0) return;
    const until = this.#now() + AT_ONCE_MS;
    let left = most;
    do queue.shift()?.begin();
    while (--left > 0 && queue.length > 0 && this.#now() < until);
  }
}
