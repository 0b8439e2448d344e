/** Requests that one endpoint gets in any `WINDOW_MS` for calls that anybody may make. */
export const SLOTS = 14;
export const WINDOW_MS = 30_000;
/** Requests by which a reading that has begun may exceed that. The next window has that many fewer. */
const OVERDRAFT = 6;

/** Limits the requests to one endpoint. Each request takes a slot for the length of a window. */
export class Allowance {
  /** Requests since the start. */
  spent = 0;
  /** When each request gives its slot back, in order. */
  #returns: number[] = [];
  readonly #now: () => number;

  constructor(now: () => number) {
    this.#now = now;
  }

  /** Below 0 while overdrawn. */
  get left(): number {
    const now = this.#now();
    this.#returns = this.#returns.filter((time) => time > now);
    return SLOTS - this.#returns.length;
  }

  /** Gives every slot back. */
  refill(): void {
    this.#returns = [];
  }

  /** @returns false when the request must not be sent */
  take(mayOverdraw: boolean): boolean {
    if (this.left <= (mayOverdraw ? -OVERDRAFT : 0)) return false;
    this.#returns.push((this.#returns.at(-SLOTS) ?? this.#now()) + WINDOW_MS);
    this.spent++;
    return true;
  }
}
