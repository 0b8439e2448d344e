import { setTimeout as delay } from 'node:timers/promises';

/** Clock, randomness and pause for retries; tests pass their own. */
export interface Timing {
  /** Milliseconds, never going back. */
  now(): number;
  /** At least 0, less than 1. */
  random(): number;
  /** Resolves after `ms` milliseconds; rejects when `signal` aborts. */
  sleep(ms: number, signal?: AbortSignal): Promise<void>;
}

export const SYSTEM_TIMING: Timing = {
  now: () => performance.now(),
  random: Math.random,
  sleep: (ms, signal) => delay(ms, undefined, signal === undefined ? {} : { signal }),
};

export interface BackoffRange {
  /** Milliseconds, or any other unit; the result has the same. */
  readonly first: number;
  readonly most: number;
}

/**
 * Time to wait before attempt number `failures` + 1. It doubles each time, and up to half of it is left out at random,
 * so that clients hit by the same outage do not all return at once.
 * @param failures 1 or more
 */
export function backoff(failures: number, { first, most }: BackoffRange, random: () => number): number {
  const full = Math.min(most, first * 2 ** Math.min(failures - 1, 30));
  return full / 2 + (full / 2) * random();
}
