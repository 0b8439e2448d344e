import { expect, it, onTestFinished, vi } from 'vitest';
import { LastRoom } from '../../../src/kms/audit/last-room.js';

it('one refused application takes a KMS out of service only after an hour without another', () => {
  vi.useFakeTimers({ toFake: ['performance'] });
  onTestFinished(() => void vi.useRealTimers());
  const room = new LastRoom();
  room.admits('modest', 1, null);
  while (room.admits('greedy', 1, 10));
  expect(room.isSpent).toBe(false);
  vi.advanceTimersByTime(3_600_001);
  expect(room.isSpent).toBe(true);
  expect([room.admits('modest', 1, 10), room.isSpent]).toEqual([true, false]);
  while (room.admits('second', 1, 10));
  expect(room.isSpent).toBe(true);
  room.reset();
  expect(room.isSpent).toBe(false);
});
