import { setTimeout as delay } from 'node:timers/promises';
import { expect, it, vi } from 'vitest';
import { withTimeLimit } from '../../../src/lib/async/time-limit.ts';

it('settles as the work does, and then never calls the fallback', async () => {
  const late = vi.fn<() => string>();
  expect(await withTimeLimit(Promise.resolve('done'), 1, late)).toBe('done');
  await expect(withTimeLimit(Promise.reject(new Error('failed')), 1, late)).rejects.toThrow('failed');
  await delay(5);
  expect(late).not.toHaveBeenCalled();
});

it('settles as the fallback does when the work is late', async () => {
  const promise = new Promise<string>(() => undefined);
  expect(await withTimeLimit(promise, 1, () => 'late')).toBe('late');
  await expect(withTimeLimit(promise, 1, () => Promise.reject(new Error('late')))).rejects.toThrow('late');
});
