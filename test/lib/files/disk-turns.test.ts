import { expect, it, onTestFinished, vi } from 'vitest';
import { DiskStalled, DiskTurns } from '../../../src/lib/files/disk-turns.ts';

it('runs one piece of work at a time, and passes on results and errors', async () => {
  const disk = DiskTurns.of('/cache');
  const steps: string[] = [];
  const work = (name: string) => async (): Promise<string> => {
    steps.push(`${name} begins`);
    await new Promise(setImmediate);
    steps.push(`${name} ends`);
    if (name === 'a') throw new RangeError(name);
    return name;
  };
  const [a, b] = [disk.run(work('a')), disk.run(work('b'))];
  await expect(a).rejects.toThrow(RangeError);
  expect(await b).toBe('b');
  expect(steps).toEqual(['a begins', 'a ends', 'b begins', 'b ends']);
});

it('gives up on a disk that hangs, begins no more work on it, and uses it again once it responds', async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const disk = DiskTurns.of('/cache');
  let respond = (): void => undefined;
  const abandoned = vi.fn<() => Promise<void>>();
  const outcomes = Promise.allSettled([
    disk.run(() => new Promise<void>((resolve) => (respond = resolve))),
    disk.run(abandoned),
  ]);
  await vi.advanceTimersByTimeAsync(5_000);
  const stalled = { status: 'rejected', reason: expect.any(DiskStalled) as unknown };
  expect(await outcomes).toEqual([stalled, stalled]);
  await expect(disk.run(abandoned)).rejects.toThrow('the disk of /cache did not respond within 5000 ms');

  respond();
  await vi.advanceTimersByTimeAsync(0);
  expect(await disk.run(async () => 'read')).toBe('read');
  expect(abandoned).not.toHaveBeenCalled();
});
