import { expect, it, onTestFinished, vi } from 'vitest';
import { type Problem, Readiness } from '../../../src/kms/health/readiness.ts';

const FAILED: Problem = { status: 'failed', reason: 'away', detail: '' };

it('a check that throws is a failure, and is tried again', async () => {
  const readiness = new Readiness<string>();
  let isBroken = true;
  readiness.set('one', () => {
    if (isBroken) throw new Error('broken');
    return null;
  });
  expect((await readiness.report()).checks).toMatchObject([{ name: 'one', status: 'failed', detail: 'broken' }]);
  isBroken = false;
  expect((await readiness.report()).ready).toBe(true);
});

it('while a check is slow its last result counts, and it runs once for all who ask', async () => {
  const readiness = new Readiness<string>();
  const answers: ((problem: Problem | null) => void)[] = [];
  readiness.set('slow', () => new Promise((resolve) => answers.push(resolve)));
  const first = readiness.report();
  answers[0]?.(null);
  expect((await first).ready).toBe(true);

  expect(await Promise.all([readiness.report(), readiness.report()])).toMatchObject([{ ready: true }, { ready: true }]);
  expect(answers).toHaveLength(2);
  answers[1]?.(FAILED);
  await new Promise(setImmediate);
  const next = readiness.report();
  answers[2]?.(FAILED);
  expect((await next).ready).toBe(false);
});

it('a slow check starts with the last result of the one it replaces', async () => {
  const readiness = new Readiness<string>();
  readiness.set('passed', () => null);
  readiness.set('failed', () => FAILED);
  await readiness.report();
  for (const name of ['passed', 'failed', 'new']) readiness.set(name, () => new Promise(() => undefined));
  expect((await readiness.report()).checks.map(({ reason }) => reason)).toEqual(['', 'away', 'not known yet']);
});

it('an operator gets no old result in place of a check that does not end', async () => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] });
  onTestFinished(() => void vi.useRealTimers());
  const readiness = new Readiness<string>();
  let ms = 0;
  readiness.set('policy', () => new Promise((resolve) => setTimeout(resolve, ms, null)));
  const isReadyAfter = async (idleMs: number, checkMs: number): Promise<boolean> => {
    await vi.advanceTimersByTimeAsync(idleMs);
    ms = checkMs;
    const report = readiness.currentReport();
    await vi.advanceTimersByTimeAsync(5_000);
    return (await report).ready;
  };
  expect(await isReadyAfter(0, 0)).toBe(true);
  expect(await isReadyAfter(60_000, 3_000)).toBe(true);
  expect(await isReadyAfter(60_000, 10_000)).toBe(false);
});
