import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { senderTurns } from '../../../src/lib/async/sender-turns.ts';

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'setImmediate'] }));
afterEach(() => void vi.useRealTimers());

test('senders take turns, and everything else has seven times as long after each piece as it took', async () => {
  const clock = { ms: 0 };
  const inTurn = senderTurns(7, { now: () => clock.ms });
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
  const inTurn = senderTurns(7, { now: () => clock.ms });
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
  const inTurn = senderTurns(7, { ordinaryMs: 5, now: () => clock.ms });
  const done: number[] = [];
  for (const ms of [4, 4, 10, 4]) inTurn('a', () => void done.push((clock.ms += ms)));
  await vi.advanceTimersByTimeAsync(60);
  expect(done).toEqual([4, 8, 18]);
  await vi.advanceTimersByTimeAsync(20);
  expect(done).toHaveLength(4);
});

test('the promise jobs that a piece begins count as its time', async () => {
  const clock = { ms: 0 };
  const inTurn = senderTurns(7, { now: () => clock.ms });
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
  const inTurn = senderTurns(0);
  const work = vi.fn();
  inTurn('a', () => {
    throw new Error('a mistake');
  });
  inTurn('b', work);
  expect(() => vi.advanceTimersByTime(0)).toThrow('a mistake');
  vi.runAllTimers();
  expect(work).toHaveBeenCalledTimes(1);
});
