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
