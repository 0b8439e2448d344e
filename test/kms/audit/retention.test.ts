import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { expect, it, onTestFinished, vi } from 'vitest';
import { exportAudit } from '../../../src/cli/audit/releases.ts';
import { SILENT } from '../../../src/lib/log/log.ts';
import { NO_RECORDS, recordLine, statedEnd } from '../../../src/kms/audit/chain.ts';
import { RetentionClock } from '../../../src/kms/audit/retention-clock.ts';
import { deleteExpired, startRetention } from '../../../src/kms/audit/retention.ts';
import { verifyLog } from '../../../src/kms/audit/verify-log.ts';
import { configOf } from '../../support/development-kms.ts';
import { filesOf, linesOf, printed } from '../../support/kms/audit-files.ts';
import { newDirectory, openLog, releaseTo, root } from '../../support/kms/audit-log.ts';
import { observedWorkspace } from '../../support/observed-kms.ts';
import { createRootedKms } from '../../support/kms/first-root.ts';

const day = (number: number): number => Date.UTC(2024, 0, number);
const MISSING = [expect.stringMatching(/^records 1 to \d+ are missing/)];

/** Ten releases a day from the 1st to the 8th, in about a file a day; five days are kept. */
async function eightDays() {
  vi.useFakeTimers({ toFake: ['Date'], now: day(1) });
  onTestFinished(() => void vi.useRealTimers());
  const directory = newDirectory(onTestFinished);
  const { audit } = await openLog(directory, undefined, 8192);
  onTestFinished(() => audit.close());
  for (let call = 10; call < 90; call++) {
    vi.setSystemTime(day(Math.floor(call / 10)));
    await audit.append(releaseTo(`call ${call}`));
  }
  const verify = () => verifyLog({ directory, root, checkpoints: [], isPartial: false });
  return { directory, audit, days: 5, log: SILENT, verify };
}

it('keeps every recent record and a log that verifies, also when it runs again', async () => {
  const kms = await eightDays();
  await Promise.all([deleteExpired(kms, day(8)), kms.audit.append(releaseTo('meanwhile'))]);
  const { first, expired, problems } = await kms.verify();
  expect([problems, expired]).toEqual([[], { through: first - 1, before: '2024-01-03T00:00:00.000Z' }]);
  const recent = await printed((io) => exportAudit(kms.directory, { since: '2024-01-03' }, io));
  expect([recent.status, recent.out.length]).toEqual([0, 61]);
  expect(await printed((io) => exportAudit(kms.directory, {}, io))).toMatchObject({
    status: 1,
    err: expect.stringContaining('deleted by retention'),
  });
  for (let call = 0; call < 20; call++) await kms.audit.append(releaseTo('later'));
  vi.setSystemTime(day(30));
  await deleteExpired(kms, day(30));
  expect(filesOf(kms.directory).length).toBeLessThan(3);
  expect((await kms.verify()).problems).toEqual([]);
});

it('verifies after a crash at any point of the deletion, but not with one more file gone', async () => {
  const kms = await eightDays();
  const files = filesOf(kms.directory).map((path) => ({ path, bytes: readFileSync(path) }));
  vi.setSystemTime(day(10));
  await deleteExpired(kms, day(10));
  const kept = filesOf(kms.directory);
  const deleted = files.filter(({ path }) => !kept.includes(path));
  expect(deleted.length).toBeGreaterThan(2);
  for (const { path, bytes } of deleted) writeFileSync(path, bytes);
  for (const path of [...deleted.map((file) => file.path), kept[0] ?? '']) {
    expect((await kms.verify()).problems).toEqual([]);
    rmSync(path);
  }
  expect(await kms.verify()).toMatchObject({ problems: MISSING, signedThrough: null });
});

it('deletes nothing that it could not record', async () => {
  const kms = await eightDays();
  const files = filesOf(kms.directory);
  const audit = { appendSigned: () => Promise.reject(new Error('disk')) };
  await expect(deleteExpired({ ...kms, audit }, day(30))).rejects.toThrow('disk');
  expect(filesOf(kms.directory)).toEqual(files);
});

it("does not accept somebody else's retention record, even after a restart has signed it", async () => {
  const { directory, audit, verify } = await eightDays();
  await audit.close();
  const [first = '', last = ''] = [0, -1].map((at) => filesOf(directory).at(at));
  const end = statedEnd(linesOf(directory).at(-1) ?? '') ?? NO_RECORDS;
  const { line } = recordLine(end, '"event":"retention","through":50,"before":"2025"');
  writeFileSync(last, `${readFileSync(last, 'utf8').replaceAll('\0', '')}${line}\n`);
  rmSync(first);
  expect((await verify()).problems).toEqual(MISSING);
  await (await openLog(directory)).audit.close();
  expect(await verify()).toMatchObject({ problems: MISSING, unsigned: null });
});

it('notices when files were made to look older while retention ran', async () => {
  const kms = await eightDays();
  const files = filesOf(kms.directory)
    .slice(0, -1)
    .map((path) => ({ path, text: readFileSync(path, 'utf8') }));
  for (const { path, text } of files) writeFileSync(path, text.replaceAll('"time":"2024', '"time":"2000'));
  await deleteExpired(kms, day(8));
  for (const { path, text } of files.slice(-1)) writeFileSync(path, text);
  expect((await kms.verify()).problems).toEqual(MISSING);
});

it('deletes nothing early under a clock that is ahead, however often the KMS starts, and goes on afterwards', async () => {
  const { directory, audit, verify } = await eightDays();
  await audit.close();
  const warnings: string[] = [];
  const log = { ...SILENT, warn: (_: object, text: string) => void warnings.push(text) };
  const [oldest] = filesOf(directory);
  const runOn = async (date: number, runningDays = 0): Promise<void> => {
    vi.setSystemTime(day(date));
    const opened = await openLog(directory, undefined, 8192);
    const readings = [0, runningDays * 86_400_000];
    vi.useFakeTimers({ toFake: ['Date', 'setInterval', 'clearInterval'], now: day(date) });
    const { stop } = startRetention({ directory, days: 10, audit: opened.audit, log }, () => readings.shift() ?? 0);
    vi.advanceTimersByTime(3_600_000);
    await stop();
    await opened.audit.close();
  };
  for (const date of [800, 800, -9000, 800, 8]) await runOn(date);
  expect(filesOf(directory)[0]).toBe(oldest);
  expect(warnings).toEqual(Array.from({ length: 3 }, () => expect.stringContaining('the clock has jumped')));
  await runOn(14, 6);
  expect(await verify()).toMatchObject({ problems: [], expired: { before: '2024-01-04T01:00:00.000Z' } });
});

it('deletes nothing when it is turned on under a clock that was ahead before', async () => {
  const { directory, audit } = await eightDays();
  await audit.close();
  const [oldest] = filesOf(directory);
  for (const [date, days] of [
    [8, null],
    [400, null],
    [400, 30],
    [8, 30],
    [400, 30],
  ] as const) {
    vi.setSystemTime(day(date));
    const opened = await openLog(directory, undefined, 8192);
    await startRetention({ directory, days, audit: opened.audit, log: SILENT }).stop();
    await opened.audit.append(releaseTo('a caller'));
    await opened.audit.close();
  }
  expect(filesOf(directory)[0]).toBe(oldest);
});

it('keeps what a quiet KMS has written under a clock that was behind', async () => {
  const kms = await eightDays();
  vi.useFakeTimers({ toFake: ['Date', 'setInterval', 'clearInterval'], now: day(20) });
  const { stop } = startRetention({ ...kms, days: 400 }, () => 0);
  vi.advanceTimersByTime(6 * 3_600_000);
  await stop();
  vi.setSystemTime(day(8));
  for (let call = 0; call < 30; call++) await kms.audit.append(releaseTo('behind'));
  vi.setSystemTime(day(21));
  await deleteExpired(kms, day(21));
  expect(linesOf(kms.directory).filter((line) => line.includes('"behind"'))).toHaveLength(30);
});

it('takes no jump of the clock from a log of a release that kept no time', async () => {
  const { directory, audit } = await eightDays();
  vi.setSystemTime(day(400));
  for (let call = 0; call < 30; call++) await audit.append(releaseTo('under a wrong clock'));
  expect(await new RetentionClock(directory, () => 0).read(day(400))).toBeLessThanOrEqual(day(8));
  expect(await new RetentionClock(directory, () => 0).read(day(400))).toBeGreaterThanOrEqual(day(7));
});

it('forgets a time that was ahead once the clock has stayed behind it for an hour', async () => {
  let hours = 0;
  const clock = new RetentionClock(newDirectory(onTestFinished), () => hours * 3_600_000);
  const read = (date: number): Promise<number> => (hours++, clock.read(day(date)));
  const readings = [await read(400), await read(1), await read(400), await read(1), await read(1), await read(400)];
  expect(readings).toEqual([day(400), day(1), day(400), day(1), day(1), expect.closeTo(day(1) + 3_960_000)]);
});

it('keeps recent records that are followed by a file from a clock that was behind', async () => {
  const kms = await eightDays();
  vi.setSystemTime(day(-9000));
  const second = filesOf(kms.directory)[1] ?? '';
  writeFileSync(second, readFileSync(second, 'utf8').replace('2024', '1999'));
  const files = filesOf(kms.directory);
  await deleteExpired(kms, day(5));
  expect(filesOf(kms.directory)).toEqual(files);
});

it.each([
  ['the present', 9, false],
  ['a later record', 900, true],
])('does not pass over a deletion whose cutoff is after %s', async (what, today, goesOn) => {
  const kms = await eightDays();
  vi.setSystemTime(day(800));
  await deleteExpired(kms, day(800));
  vi.setSystemTime(day(9));
  if (goesOn) await kms.audit.append(releaseTo('under the right clock'));
  vi.setSystemTime(day(today));
  expect(await kms.verify()).toMatchObject({
    problems: [expect.stringContaining(`which is after ${what}`)],
    expired: null,
  });
  expect(await verifyLog({ ...kms, root, checkpoints: [], isPartial: true })).toMatchObject({
    problems: [],
    expired: null,
  });
});

it('runs in a KMS only with retention_days', async () => {
  const { directory, audit } = await eightDays();
  await audit.close();
  vi.useRealTimers();
  const workspace = observedWorkspace();
  const filesAfter = async (settings: object): Promise<number> => {
    const app = createRootedKms(configOf(workspace, { audit: { directory, ...settings } }));
    await app.start();
    await app.stop(0);
    return filesOf(directory).length;
  };
  await expect(filesAfter({ retention_days: 0 })).rejects.toThrow('retention_days');
  await expect(filesAfter({ retention_days: 30, directory: undefined, insecure_no_disk: true })).rejects.toThrow(
    'needs a directory',
  );
  expect(await filesAfter({})).toBeGreaterThan(7);
  // The years in which the KMS did not run count only when the operator says so.
  expect(await filesAfter({ retention_days: 30 })).toBeGreaterThan(7);
  writeFileSync(`${directory}/retention.json`, JSON.stringify({ time: new Date() }));
  expect(await filesAfter({ retention_days: 30 })).toBeLessThan(3);
}, 180_000);

it('does not fall back on the clock of the machine when the stored time is damaged', async () => {
  const directory = newDirectory(onTestFinished);
  writeFileSync(`${directory}/retention.json`, '{"time":"soon"}');
  await expect(new RetentionClock(directory, () => 0).read(day(1))).rejects.toThrow('retention.json has no time');
});
