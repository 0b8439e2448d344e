import { expect, it } from 'vitest';
import { createGuessLimit } from '../../src/http/caller/guess-limit.ts';

it('checks one guess a second after the first ten, also of guesses in parallel', async () => {
  let [time, checked] = [0, 0];
  const pauses: number[] = [];
  const limited = createGuessLimit(
    () => time,
    async (ms) => void pauses.push(ms),
  );
  const right = (peer: string) => limited(peer, async () => true);
  for (let i = 0; i < 50; i++) expect(await right('a')).toBe(true);
  await Promise.all(Array.from({ length: 100 }, () => limited('a', async () => (checked++, false))));
  expect([await right('a'), await right('b')]).toEqual(['busy', true]);
  time = 6000;
  expect([await right('a'), checked, pauses]).toEqual([true, 15, [1000, 2000, 3000, 4000, 5000]]);
});

it('charges nothing for credentials that were not checked', async () => {
  const pauses: number[] = [];
  const limited = createGuessLimit(
    () => 0,
    async (ms) => void pauses.push(ms),
  );
  for (let i = 0; i < 50; i++) expect(await limited('a', async () => 'busy')).toBe('busy');
  expect([await limited('a', async () => true), pauses]).toEqual([true, []]);
});
