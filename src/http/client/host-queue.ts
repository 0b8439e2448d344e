import { HostBusy, NoResponse } from './failures.ts';
import { onAbort } from './on-abort.ts';

const MAX_IN_FLIGHT = 256;
const MAX_WAITING = 4096;
/** No single response, whatever its `Retry-After`, blocks a host for longer. */
const MAX_PAUSE_MS = 300_000;

/** A request's claim on a turn. Times are those of `performance.now()`. */
export interface Turn {
  readonly notBefore: number;
  readonly notAfter: number;
  /** Lanes take turns, so that a long one does not starve the others. null goes ahead of all lanes. */
  readonly lane: string | null;
  readonly signals: readonly AbortSignal[];
}

interface Waiter extends Turn {
  /** Lower rounds start first. A lane has one request in each round. */
  readonly round: number;
  readonly settle: (error: Error | null) => void;
}

/**
 * The requests to one host. They run in parallel until the host reports a rate limit. Then all of them wait, and start
 * one at a time until the backlog is gone.
 */
export class HostQueue {
  /** Sorted by round. */
  readonly #waiting: Waiter[] = [];
  #round = 0;
  #inFlight = 0;
  #limit = MAX_IN_FLIGHT;
  #pausedUntil = 0;
  #timer: NodeJS.Timeout | undefined;

  /**
   * Resolves when the request may be sent; `leave` must follow.
   * @throws HostBusy, as soon as it is known that the turn comes too late; NoResponse when aborted
   */
  async enter(turn: Turn): Promise<void> {
    if (turn.signals.some(({ aborted }) => aborted)) throw cancelled();
    if (this.#waiting.length === 0 && performance.now() >= this.#startOf(turn)) {
      this.#limit = MAX_IN_FLIGHT;
      if (this.#inFlight < this.#limit) return void this.#inFlight++;
    }
    if (this.#waiting.length >= MAX_WAITING) throw new HostBusy(`${MAX_WAITING} requests to this host are waiting`);
    await this.#wait(turn);
  }

  leave(): void {
    this.#inFlight--;
    if (this.#waiting.length > 0) this.#advance();
  }

  /** Starts no request for `ms` milliseconds. Call it before `leave`. */
  pause(ms: number): void {
    this.#pausedUntil = Math.max(this.#pausedUntil, performance.now() + Math.min(ms, MAX_PAUSE_MS));
    this.#limit = 1;
  }

  #wait(turn: Turn): Promise<void> {
    return new Promise((resolve, reject) => {
      const previous = this.#waiting.findLast(({ lane }) => lane === turn.lane);
      const waiter: Waiter = {
        ...turn,
        round: turn.lane === null ? 0 : (previous?.round ?? this.#round) + 1,
        settle: (error) => {
          forget();
          this.#waiting.splice(this.#waiting.indexOf(waiter), 1);
          if (error === null) resolve();
          else reject(error);
        },
      };
      const forget = onAbort(turn.signals, () => {
        waiter.settle(cancelled());
        this.#advance();
      });
      this.#waiting.splice(this.#waiting.findLastIndex(({ round }) => round <= waiter.round) + 1, 0, waiter);
      this.#advance();
    });
  }

  /** Starts the requests that may start, fails those that are too late, and sets the timer for the next of either. */
  #advance(): void {
    clearTimeout(this.#timer);
    const now = performance.now();
    let next = Infinity;
    for (const waiter of this.#waiting.slice()) {
      const start = this.#startOf(waiter);
      if (start <= now && this.#inFlight < this.#limit) {
        this.#inFlight++;
        this.#round = Math.max(this.#round, waiter.round);
        waiter.settle(null);
      } else if (Math.max(start, now) >= waiter.notAfter) waiter.settle(tooLate(start - now));
      else next = Math.min(next, start > now ? start : waiter.notAfter);
    }
    if (next !== Infinity) this.#timer = setTimeout(() => this.#advance(), Math.ceil(next - now));
  }

  #startOf({ notBefore }: Turn): number {
    return Math.max(notBefore, this.#pausedUntil);
  }
}

export function cancelled(): NoResponse {
  return new NoResponse('the request was cancelled');
}

function tooLate(pausedMs: number): HostBusy {
  return new HostBusy(
    pausedMs > 0
      ? `the host limits the request rate; try again in ${Math.ceil(pausedMs / 1000)} s`
      : 'too many requests to this host are in progress',
  );
}
