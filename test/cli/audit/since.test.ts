import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from 'vitest';
import { exportAudit, type ExportOptions } from '../../../src/cli/audit/releases.ts';
import { recordLine, statedEnd } from '../../../src/kms/audit/chain.ts';
import { filesOf, linesOf, printed, rehashed, textOf } from '../../support/kms/audit-files.ts';
import { newDirectory, openLog, releaseOf, root } from '../../support/kms/audit-log.ts';

const [EARLY_APP, APP] = ['cd'.repeat(20), 'ab'.repeat(20)];
const day = (number: number): string => new Date(Date.UTC(2026, 0, number)).toISOString();
const exported = (directory: string, options: ExportOptions) => printed((io) => exportAudit(directory, options, io));

beforeAll(() => void vi.useFakeTimers({ toFake: ['Date'] }));
afterAll(() => void vi.useRealTimers());

/** A log with 40 releases on each of these days, which is over half a file. Only the first day has `EARLY_APP`. */
async function logOf(days: readonly number[]): Promise<string> {
  const directory = newDirectory(onTestFinished);
  vi.setSystemTime(day(1));
  const { audit } = await openLog(directory);
  for (const number of days) {
    vi.setSystemTime(day(number));
    const release = releaseOf(number === days[0] ? EARLY_APP : APP, 'peer');
    for (let done = 0; done < 40; done += 10)
      await Promise.all(Array.from({ length: 10 }, () => audit.append(release)));
  }
  await audit.close();
  return directory;
}

const STEADY = [1, 2, 3, 4, 5, 6, 7, 8, 9, 10];

function damage(path = ''): void {
  writeFileSync(path, readFileSync(path, 'latin1').replace('"peer":"peer"', '"peer":"pear"'), 'latin1');
}

it.each([
  ['goes on', STEADY],
  ['was years behind for a while', [1, 2, 3, 4, 5, 6, -900, -899, -898, -897, -896, 8, 9, 10]],
  ['was set back within one file', [1, 2, 9, 3, 4, 5, 6, 7]],
  ['was set back within the next file', [1, 2, 3, 9, 4, 5, 6, 7]],
  ['was years ahead for a while', [1, 2, 900, 901, 902, 903, 5, 6, 7, 8, 9, 10]],
])('gives the releases that a reading of all would give, where the clock %s', async (_, days) => {
  const directory = await logOf(days);
  const { out: all } = await exported(directory, {});
  for (const since of [0, ...STEADY, 11].map(day)) {
    const out = all.filter((line) => (JSON.parse(line) as { time: string }).time >= since);
    expect(await exported(directory, { since }), since).toEqual({ status: 0, out, err: '' });
  }
});

it('finds a record from before the clock was set back, also across restarts', async () => {
  const directory = await logOf([1]);
  for (const [number, releases] of [
    [9, 1],
    [2, 100],
    [3, 100],
  ] as const) {
    vi.setSystemTime(day(number));
    const { audit } = await openLog(directory);
    for (let done = 0; done < releases; done++) await audit.append(releaseOf(APP, 'peer'));
    await audit.close();
  }
  expect(await exported(directory, { since: day(8) })).toMatchObject({ status: 0, out: { length: 1 }, err: '' });
});

it('reads no earlier file, and verifies the one that holds the time', async () => {
  const directory = await logOf(STEADY);
  const files = filesOf(directory);
  const holder = files.findIndex((path) => readFileSync(path, 'latin1').includes(day(9)));
  damage(files[holder - 2]);
  expect(await exported(directory, { since: day(9) })).toMatchObject({ status: 0, out: { length: 80 }, err: '' });
  damage(files[holder]);
  expect(await exported(directory, { since: day(9) })).toMatchObject({ status: 1 });
});

it('notices a file whose time was put back to hide the files before it', async () => {
  const directory = await logOf(STEADY);
  const files = filesOf(directory);
  const isLateHeader = (line: string): boolean => line.includes('"segment"') && String(/2026[^"]+/.exec(line)) > day(3);
  const lines = rehashed(
    linesOf(directory).map((line) => (isLateHeader(line) ? line.replace(/2026[^"]+/, day(3)) : line)),
  );
  for (const path of files)
    writeFileSync(path, textOf(lines.splice(0, readFileSync(path, 'utf8').split('\n').length - 1)));
  expect(await exported(directory, { since: day(4) })).toMatchObject({
    status: 1,
    err: expect.stringContaining('signature'),
  });
});

it('does not begin at a file that no signature follows', async () => {
  const directory = await logOf(STEADY);
  const [end, header] = [
    statedEnd(linesOf(directory).at(-1) ?? ''),
    readFileSync(filesOf(directory).at(-1) ?? '', 'utf8'),
  ];
  if (end === null) throw new Error('the log is empty');
  const time = String(/2026[^"]+/.exec(header)?.[0]);
  const segment = JSON.stringify({ log: '09'.repeat(16), previous: end.head, root });
  const name = `audit-${String(end.count + 1).padStart(15, '0')}.jsonl`;
  const since = new Date(Date.parse(time) + 1).toISOString();
  const before = await exported(directory, { since });
  writeFileSync(join(directory, name), textOf([recordLine(end, `"time":"${time}","segment":${segment}`).line]));
  expect(await exported(directory, { since })).toEqual({ ...before, status: 0 });
});

it('tells an application that has got nothing since then from a mistyped id', async () => {
  const directory = await logOf(STEADY);
  expect(await exported(directory, { since: day(9), appId: EARLY_APP })).toEqual({ status: 0, out: [], err: '' });
  expect(await exported(directory, { since: day(9), appId: 'efefefef' })).toMatchObject({ status: 1 });
});
