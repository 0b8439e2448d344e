import { expect, it } from 'vitest';
import { kmsExposition } from '../../../src/kms/handlers/kms-exposition.ts';

it('has only numbers for values, from the first scrape on', async () => {
  const text = await kmsExposition(() => [], { report: async () => ({ ready: true, checks: [] }) }).text();
  const samples = text.split('\n').filter((line) => /^\w/.test(line));
  expect(samples).toContainEqual(expect.stringMatching(/^nodejs_eventloop_lag_seconds /));
  expect(samples.filter((line) => !Number.isFinite(Number(line.split(' ').at(-1))))).toEqual([]);
});
