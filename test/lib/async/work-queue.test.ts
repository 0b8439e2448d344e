import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { workQueue } from '../../../src/lib/async/work-queue.ts';

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'setImmediate'] }));
afterEach(() => void vi.useRealTimers());

test('senders take turns, and everything else has seven times as long after each piece as it took', async () => {
  const clock = { ms: 0 };
  const inTurn = workQueue({ rest: 7, now: () => clock.ms });
  const done: string[] = [];
  const piece = (sender: string): void => {
    inTurn(sender, () => {
      clock.ms += 10;
      done.push(sender);
    });
  };
  for (const sender of ['greedy', 'greedy', 'greedy', 'modest']) piece(sender);
  expect(done).toEqual([]);
  await vi.advanceTimersByTimeAsync(0);
  expect(done).toEqual(['greedy']);
  await vi.advanceTimersByTimeAsync(69);
  expect(done).toEqual(['greedy']);
  await vi.advanceTimersByTimeAsync(1);
  expect(done).toEqual(['greedy', 'modest']);
  await vi.advanceTimersByTimeAsync(140);
  expect(done).toEqual(['greedy', 'modest', 'greedy', 'greedy']);
});

test('what comes alone is done at once, but not before the rest after the last piece is over', async () => {
  const clock = { ms: 0 };
  const inTurn = workQueue({ rest: 7, now: () => clock.ms });
  const work = vi.fn(() => void (clock.ms += 10));
  inTurn('a', work);
  await vi.advanceTimersByTimeAsync(0);
  inTurn('a', work);
  await vi.advanceTimersByTimeAsync(0);
  expect(work).toHaveBeenCalledTimes(1);
  await vi.advanceTimersByTimeAsync(140);
  inTurn('a', work);
  await vi.advanceTimersByTimeAsync(0);
  expect(work).toHaveBeenCalledTimes(3);
});

test('only a piece that takes longer than the ordinary ones causes a rest', async () => {
  const clock = { ms: 0 };
  const inTurn = workQueue({ rest: 7, ordinaryMs: 5, now: () => clock.ms });
  const done: number[] = [];
  for (const ms of [4, 4, 10, 4]) inTurn('a', () => void done.push((clock.ms += ms)));
  await vi.advanceTimersByTimeAsync(60);
  expect(done).toEqual([4, 8, 18]);
  await vi.advanceTimersByTimeAsync(20);
  expect(done).toHaveLength(4);
});

test('the promise jobs that a piece begins count as its time', async () => {
  const clock = { ms: 0 };
  const inTurn = workQueue({ rest: 7, now: () => clock.ms });
  const work = vi.fn(
    () =>
      void Promise.resolve()
        .then(() => Promise.resolve())
        .then(() => (clock.ms += 10)),
  );
  inTurn('a', work);
  inTurn('a', work);
  await vi.advanceTimersByTimeAsync(69);
  expect(work).toHaveBeenCalledTimes(1);
  await vi.advanceTimersByTimeAsync(1);
  expect(work).toHaveBeenCalledTimes(2);
});

test('work that throws all the same takes their turn from no others', () => {
  const inTurn = workQueue();
  const work = vi.fn();
  inTurn('a', () => {
    throw new Error('a mistake');
  });
  inTurn('b', work);
  expect(() => vi.advanceTimersByTime(0)).toThrow('a mistake');
  vi.runAllTimers();
  expect(work).toHaveBeenCalledTimes(1);
});

test('starts as many pieces in a tick as it is told', async () => {
  vi.useRealTimers();
  const [queue, begun] = [workQueue({ perTick: 2 }), [] as number[]];
  for (const piece of [1, 2, 3]) queue('a', () => begun.push(piece));
  expect(await new Promise((done) => setImmediate(() => done([...begun])))).toEqual([1, 2]);
  await expect.poll(() => begun).toEqual([1, 2, 3]);
});

test('refuses work beyond its limit, and takes work again once there is room', async () => {
  vi.useRealTimers();
  const queue = workQueue({ limit: 2 });
  const add = () => new Promise<void>((done) => queue('a', done));
  const [first, second] = [add(), add()];
  await expect(add()).rejects.toMatchObject({ code: 'RESOURCE_EXHAUSTED' });
  await first;
  await expect(Promise.all([second, add()])).resolves.toHaveLength(2);
});

test.each([
  [3, 3],
  [Infinity, 17],
])('lets new connections go first for %d ticks, but not for ever', async (arrivals, acceptedBefore) => {
  vi.useRealTimers();
  let accepted = 1;
  let accepting: NodeJS.Immediate | undefined;
  const accept = (): void => {
    if (accepted < arrivals) accepted++;
    accepting = setImmediate(accept);
  };
  const queue = workQueue({ connections: () => accepted });
  const begun = new Promise((done) => queue('a', () => done(accepted)));
  accepting = setImmediate(accept);
  expect(await begun.finally(() => clearImmediate(accepting))).toBe(acceptedBefore);
});
