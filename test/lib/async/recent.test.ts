import { expect, it } from 'vitest';
import { Recent } from '../../../src/lib/async/recent.ts';

function setUp() {
  const state = { now: 0, generation: 0, made: 0, fails: false };
  const make = async (): Promise<number> => {
    state.made++;
    if (state.fails) throw new Error('no');
    return state.made;
  };
  const options = { maxAgeMs: 100, now: () => state.now, generation: () => state.generation };
  return { state, make, recent: new Recent(make, options) };
}

it('makes one value for everybody until it is too old or outdated', async () => {
  const { state, recent } = setUp();
  expect(await Promise.all([recent.get(), recent.get()])).toEqual([1, 1]);
  state.now = 100;
  expect(await recent.getWithAge()).toEqual({ value: 1, ageMs: 100 });
  state.now = 101;
  expect(await recent.get()).toBe(2);
  state.generation = 1;
  expect(await recent.getWithAge()).toEqual({ value: 3, ageMs: 0 });
});

it('makes a new value when the clock was set back, since the age of the last one is unknown then', async () => {
  const { state, recent } = setUp();
  state.now = 1_000;
  await recent.get();
  state.now = 999;
  expect(await recent.get()).toBe(2);
});

it('tries again after a failure, and keeps a success for ever unless told otherwise', async () => {
  const { state, make } = setUp();
  const once = new Recent(make);
  state.fails = true;
  await expect(Promise.all([once.get(), once.get()])).rejects.toThrow('no');
  state.fails = false;
  expect([await once.get(), await once.get()]).toEqual([2, 2]);
});
