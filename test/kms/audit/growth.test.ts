import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it, onTestFinished, vi } from 'vitest';
import { measureGrowth } from '../../../src/kms/audit/growth.ts';
import { segmentNames } from '../../../src/kms/audit/segment-files.ts';
import { newDirectory, openLog, releaseTo } from '../../support/kms/audit-log.ts';

const HOUR_MS = 3_600_000;
const NEVER = 36_500;
/** Bytes of the usual load in an hour, and in a day. */
const [HOUR, DAY] = [1_000, 24_000];

beforeEach(() => void vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval', 'Date'] }));
afterEach(() => void vi.useRealTimers());

/** A log whose disk has room for `days` of the usual load. Unless a folder is given, its history cannot be saved. */
async function logWith(days: number, retention: number | null, folder = join(newDirectory(onTestFinished), 'none')) {
  const log = { usage: { free: days * DAY, kept: 0, written: 0, deleted: 0 } };
  const growth = await measureGrowth(folder, log, retention);
  onTestFinished(() => growth.stop());
  /** Returns the days left after each hour. */
  const run = (hours: number, writes = HOUR, deletes = 0) =>
    Array.from({ length: hours }, () => {
      const [{ free, kept, written, deleted }, net] = [log.usage, writes - deletes];
      log.usage = { free: free - net, kept: kept + net, written: written + writes, deleted: deleted + deletes };
      vi.advanceTimersByTime(HOUR_MS);
      return growth.forecast()?.daysLeft;
    });
  return { ...growth, run };
}

it('is not known for five hours, and then ignores a boot storm and the clock', async () => {
  const { run, forecast } = await logWith(50, 400);
  run(2, 10 * DAY);
  vi.setSystemTime(0);
  expect(run(4)).toEqual([undefined, undefined, undefined, 29]);
  expect(forecast()).toMatchObject({ bytesPerDay: BigInt(DAY), lackingBytes: BigInt(350 * DAY) });
});

it('follows a new load within a day, and remembers it over a weekend', async () => {
  const { run } = await logWith(17, null);
  expect(run(168, 0).at(-1)).toBe(NEVER);
  expect(run(24).at(-1)).toBe(16);
  run(96);
  expect(run(48, 0).at(-1)).toBe(16);
});

it('sees a nightly batch two weeks ahead', async () => {
  const { run, forecast } = await logWith(21, null);
  for (let day = 0; day < 7; day++) {
    run(1, DAY);
    run(23, 0);
  }
  expect(forecast()?.daysLeft).toBeLessThan(21);
});

it('is quiet before and in the steady state of retention, but not when that stalls', async () => {
  const { run, forecast } = await logWith(25, 7);
  expect(new Set([...run(168).slice(5), ...run(200, HOUR, HOUR)])).toEqual(new Set([NEVER]));
  expect(forecast()?.lackingBytes).toBe(0n);
  expect(run(4 * 24).at(-1)).toBe(14);
});

it('takes one archive for no trend', async () => {
  const { run } = await logWith(10, null);
  run(120);
  expect(run(1, HOUR, 5 * DAY)).toEqual([9]);
});

it.each(['', '{"hours":9,"written":[-1],"deleted":"x"}'])(
  'replaces the history %j, and keeps its own',
  async (text) => {
    const folder = newDirectory(onTestFinished);
    writeFileSync(join(folder, 'growth.json'), text);
    const first = await logWith(10, null, folder);
    expect(first.forecast()).toBeNull();
    first.run(6);
    await first.stop();
    expect((await logWith(10, null, folder)).forecast()?.daysLeft).toBe(10);
  },
);

it('a log counts the bytes that it has written, kept and lost', async () => {
  const folder = newDirectory(onTestFinished);
  const { audit } = await openLog(folder);
  onTestFinished(() => audit.close());
  while ((await segmentNames(folder)).length < 4) await audit.append(releaseTo('peer'));
  const files = () => {
    vi.advanceTimersByTime(5_000);
    return (['written', 'kept', 'deleted'] as const).map((kind) => Math.round((audit.usage?.[kind] ?? 0) / 65_536));
  };
  await expect.poll(files, { timeout: 10_000 }).toEqual([3, 3, 0]);
  for (const name of (await segmentNames(folder)).slice(0, 2)) rmSync(join(folder, name));
  await expect.poll(files, { timeout: 10_000 }).toEqual([3, 1, 2]);
});
