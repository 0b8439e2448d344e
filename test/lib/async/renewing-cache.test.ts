import { expect, it } from 'vitest';
import { RenewingCache } from '../../../src/lib/async/renewing-cache.ts';

interface Ticket {
  readonly endsAt: number;
}

function cacheAt(now: number) {
  const state = { now };
  const cache = new RenewingCache<Ticket>({
    capacity: 2,
    maxKeyLength: 8,
    clock: () => state.now,
    endsAt: ({ endsAt }) => endsAt,
  });
  /** Tells if the value under `a` is valid, and due, at `time`. */
  const at = (time: number): unknown => {
    state.now = time;
    const kept = cache.get('a');
    return [kept?.isValid, kept?.isDue];
  };
  return { cache, at };
}

it('a value is due for renewal before it ends, and stays usable until then', () => {
  const { cache, at } = cacheAt(100);
  cache.set('a', { endsAt: 200 }, 50);
  expect(at(149)).toEqual([true, false]);
  expect(at(150)).toEqual([true, true]);
  cache.get('a')?.renewIn(20);
  expect(at(169)).toEqual([true, false]);
  expect(at(200)).toEqual([true, true]);
  expect(at(201)).toEqual([false, true]);
});

it('a clock that was ahead delays no renewal, and what it made look ended is usable again', () => {
  const { cache, at } = cacheAt(1_000);
  cache.set('a', { endsAt: 900 }, 50);
  expect(at(1_000)).toEqual([false, false]);
  expect(at(100)).toEqual([true, true]);
});

it('keeps the values used last', () => {
  const { cache } = cacheAt(100);
  for (const key of ['a', 'b']) cache.set(key, { endsAt: 200 }, 50);
  cache.get('a');
  cache.set('c', { endsAt: 200 }, 50);
  expect(cache.entries().map(([key]) => key)).toEqual(['a', 'c']);
  cache.delete('a');
  expect(cache.get('a')).toBeUndefined();
});

it('callers for one key share a lookup, the next one after a failure begins anew', async () => {
  const { cache } = cacheAt(100);
  let started = 0;
  const lookUp = async (): Promise<Ticket> => {
    if (++started === 1) throw new Error('away');
    return { endsAt: 200 };
  };
  const together = await Promise.allSettled([cache.lookUp('a', lookUp), cache.lookUp('a', lookUp)]);
  expect([started, ...together.map(({ status }) => status)]).toEqual([1, 'rejected', 'rejected']);
  const both = [cache.lookUp('a', lookUp), cache.lookUp('b', lookUp)];
  expect(cache.lookups).toBe(2);
  await expect(Promise.all(both)).resolves.toEqual([{ endsAt: 200 }, { endsAt: 200 }]);
  expect([started, cache.lookups, cache.entries()]).toEqual([3, 0, []]);
});
