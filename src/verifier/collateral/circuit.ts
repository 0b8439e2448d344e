import { NoResponse } from '../../http/client/failures.ts';
import { backoff, type BackoffRange } from '../../lib/async/backoff.ts';
import type { Timing } from '../../lib/async/timing.ts';

/** Consecutive calls without a response after which an address is no longer called. */
const FAILURES = 2;
/** Milliseconds until it is called again, longer after each failure. */
const REST: BackoffRange = { first: 5_000, most: 60_000 };

/**
 * Circuit breaker for one address. An address that did not answer lately would cost every caller its full deadline, so
 * it is not called for a while; then a single call tests it. Only missing responses open the circuit. Error responses
 * do not, since a caller could provoke them.
 */
export class Circuit {
  readonly #timing: Timing;
  #failures = 0;
  #restsUntil = 0;
  #probing = false;

  constructor(timing: Timing) {
    this.#timing = timing;
  }

  /** True when the address may be called now, with `call`. */
  admits(): boolean {
    if (this.#failures < FAILURES) return true;
    if (this.#probing || this.#timing.now() < this.#restsUntil) return false;
    this.#probing = true;
    return true;
  }

  /** Makes a call that was admitted, and records whether a response came: none did when it fails with `NoResponse`. */
  async call<T>(request: () => Promise<T>): Promise<T> {
    try {
      const result = await request();
      this.#failures = 0;
      return result;
    } catch (error) {
      this.#failures = isSilence(error) ? this.#failures + 1 : 0;
      const rests = this.#failures - FAILURES + 1;
      if (rests > 0) this.#restsUntil = this.#timing.now() + backoff(rests, REST, () => this.#timing.random());
      throw error;
    } finally {
      this.#probing = false;
    }
  }
}

/** The request may have wrapped the error in its own. */
function isSilence(error: unknown): boolean {
  return error instanceof NoResponse || (error instanceof Error && error.cause instanceof NoResponse);
}
