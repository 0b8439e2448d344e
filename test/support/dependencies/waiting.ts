import { setTimeout as delay } from 'node:timers/promises';
import { vi } from 'vitest';

/** Repeats an assertion until it holds. The limit is generous, since a loaded machine must not fail a case. */
export function eventually<T>(assertion: () => T | Promise<T>, seconds = 120): Promise<T> {
  return vi.waitFor(assertion, { timeout: seconds * 1000, interval: 1_000 });
}

export const pause = (seconds: number): Promise<void> => delay(seconds * 1000);

/**
 * A second, and longer while this process lags. It serves the dependencies of all cases, so on a loaded machine callers
 * at full pace would make the healthy ones time out. How fast a KMS responds has no part in this.
 */
export async function pacedSecond(): Promise<void> {
  const began = performance.now();
  await pause(1);
  await delay(Math.min(10 * Math.max(0, performance.now() - began - 1_000), 10_000));
}
