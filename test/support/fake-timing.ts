import type { Timing } from '../../src/lib/async/timing.ts';

export interface FakeTiming extends Timing {
  /** Milliseconds; changed by tests and by sleeping. */
  at: number;
  readonly slept: number[];
}

/** A clock that advances only by sleeping, and a random source that always returns the largest value. */
export function fakeTiming(): FakeTiming {
  const timing: FakeTiming = {
    at: 0,
    slept: [],
    now: () => timing.at,
    random: () => 0.999_999,
    async sleep(ms) {
      timing.slept.push(ms);
      timing.at += ms;
    },
  };
  return timing;
}
