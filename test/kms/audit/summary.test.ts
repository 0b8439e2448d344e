import { appendFileSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { expect, it, onTestFinished, vi } from 'vitest';
import { NO_RECORDS, recordLine } from '../../../src/kms/audit/chain.ts';
import { LogFacts, MAX_ROWS } from '../../../src/kms/audit/log-facts.ts';
import { appsHeldTo, keyHistory, versionsBeforeMark } from '../../../src/kms/audit/log-history.ts';
import { deleteFiles } from '../../../src/kms/audit/retention.ts';
import { keepSummarized, summarize } from '../../../src/kms/audit/summary.ts';
import { loadSummary } from '../../../src/kms/audit/summary-file.ts';
import { historyOf } from '../../../src/kms/rotation/key-history.ts';
import { newDirectory } from '../../support/kms/audit-log.ts';

const [APP, OTHER] = ['a'.repeat(40), 'b'.repeat(40)];
const hashOf = (version: number): string => String(version).padStart(16, '0').padEnd(64, '0');
const TOKEN = { release: 'IssueJwtSvid', appId: OTHER };
const PINNED = { release: 'GetAppKey', appId: APP, composeHash: hashOf(1), client: 'pinned' };
const BOOT = { ...PINNED, client: 'unpinned' };

class Log {
  readonly directory: string;
  end = NO_RECORDS;
  name = '01';
  #path = '';

  constructor(directory = newDirectory(onTestFinished)) {
    this.directory = directory;
    mkdirSync(directory, { recursive: true });
  }

  /** Begins a file, and returns its path. */
  file(records: readonly object[]): string {
    this.#path = join(this.directory, `audit-${String(this.end.count + 1).padStart(15, '0')}.jsonl`);
    writeFileSync(this.#path, '');
    this.append([{ segment: { log: this.name, previous: this.end.head, root: '02' } }, ...records]);
    return this.#path;
  }

  append(records: readonly object[]): void {
    const lines = records.map((record) => {
      const { line, end } = recordLine(this.end, JSON.stringify(record).slice(1, -1));
      this.end = end;
      return `${line}\n`;
    });
    appendFileSync(this.#path, lines.join(''));
  }

  async verdict(): Promise<string> {
    const history = await keyHistory(this.directory);
    const app = history.apps.get(APP);
    return `${app === undefined ? 'unknown' : app.hasBooted ? 'booted' : 'pinned'}, ${history.extent}`;
  }
}

const edit = (path: string, change: (text: string) => string): void =>
  writeFileSync(path, change(readFileSync(path, 'utf8')));

it('reads a long log in steps, and says nothing until it has reached the end', async () => {
  const log = new Log();
  log.file([PINNED, ...Array.from({ length: 100_000 }, () => TOKEN)]);
  log.file([TOKEN]);
  const impatient = { signal: AbortSignal.abort() };
  expect((await keyHistory(log.directory, impatient)).extent).toBe('none');
  expect((await keyHistory(log.directory, impatient)).extent).toBe('whole');
  expect(await log.verdict()).toBe('pinned, whole');
}, 60_000);

it('reads no record twice', async () => {
  const log = new Log();
  const files = [log.file([PINNED]), log.file([PINNED, TOKEN])];
  expect(await log.verdict()).toBe('pinned, whole');
  for (const path of files) edit(path, (text) => text.replace('pinned', 'broken'));
  log.append([BOOT]);
  expect(await log.verdict()).toBe('booted, whole');
});

it.for([true, false])('keeps the facts of deleted files; the summary can be stored: %s', async (isWritable) => {
  const log = new Log();
  const [first] = [log.file([BOOT]), log.file([TOKEN])];
  if (!isWritable) mkdirSync(join(log.directory, 'summary'));
  await deleteFiles(log.directory, [basename(first)]);
  expect(readdirSync(log.directory)).not.toContain(basename(first));
  if (!isWritable) rmSync(join(log.directory, 'summary'), { recursive: true });
  expect(await log.verdict()).toBe('booted, whole');
  expect((await loadSummary(log.directory))?.facts.of('version')).toMatchObject([{ composeHash: hashOf(1) }]);
});

it.for<[string, (text: string) => string]>([
  ['empty', () => ''],
  ['cut', (text) => text.slice(0, -20)],
  ['changed', (text) => text.replace('unpinned', 'pinned')],
  ['without a line', (text) => text.slice(text.indexOf('\n') + 1)],
])('rebuilds a summary that is %s', async ([, change]) => {
  const log = new Log();
  const file = log.file([BOOT]);
  await summarize(log.directory);
  edit(join(log.directory, 'summary'), change);
  writeFileSync(join(log.directory, '.summary.0123.new'), 'left by a crash');
  expect(await log.verdict()).toBe('booted, whole');
  expect(readdirSync(log.directory)).toEqual([basename(file), 'summary']);
});

it.for<[string, (path: string) => void]>([
  ['deleted unread', (path) => rmSync(path)],
  ['changed', (path) => edit(path, (text) => text.replace(OTHER, APP))],
  ['cut', (path) => edit(path, (text) => text.slice(0, -20))],
  ['partly zeros', (path) => edit(path, (text) => text.replace(OTHER, '\0'.repeat(3_000_000)))],
])('says so when a file was %s, and reads on', async ([, damage]) => {
  const log = new Log();
  const first = log.file([TOKEN]);
  await summarize(log.directory);
  damage(log.file([TOKEN]));
  rmSync(first);
  log.file([PINNED]);
  expect([await log.verdict(), await log.verdict()]).toEqual(['pinned, part', 'pinned, part']);
});

it.for(['unreadable', 'away'])('reads a file later that was %s', async (how) => {
  const log = new Log();
  const [first] = [log.file([BOOT]), log.file([PINNED])];
  renameSync(first, `${first}.away`);
  if (how === 'unreadable') mkdirSync(first);
  expect(await log.verdict()).toBe('pinned, part');
  rmSync(first, { force: true, recursive: true });
  renameSync(`${first}.away`, first);
  expect(await log.verdict()).toBe('booted, whole');
});

it.for<[string, (text: string) => string]>([
  ['cut', (text) => text.slice(0, -20)],
  ['changed', (text) => text.replace(OTHER, APP)],
])('reads a log again only when a file that was %s is replaced', async ([, damage]) => {
  const log = new Log();
  const first = log.file([TOKEN]);
  log.file([
    { event: 'rollback', appId: APP, to: 0 },
    { ...PINNED, appEpoch: 1, leakedAppEpoch: 0 },
  ]);
  const sound = readFileSync(first);
  edit(first, damage);
  expect(await log.verdict()).toBe('pinned, part');
  const fold = vi.spyOn(LogFacts.prototype, 'fold');
  onTestFinished(() => fold.mockRestore());
  log.append([TOKEN]);
  expect(await log.verdict()).toBe('pinned, part');
  expect(fold).toHaveBeenCalledTimes(1);
  // A ctime advances in ticks.
  await delay(20);
  writeFileSync(first, sound);
  expect(await log.verdict()).toBe('pinned, whole');
  expect(await versionsBeforeMark(log.directory, APP, 0)).toEqual([]);
});

it('reads the records that replace those of a failed write, and begins anew for another log', async () => {
  const log = new Log();
  log.file([PINNED]);
  await summarize(log.directory);
  log.end = NO_RECORDS;
  log.file([BOOT, TOKEN]);
  expect(await log.verdict()).toBe('booted, whole');
  [log.end, log.name] = [NO_RECORDS, '02'];
  log.file([TOKEN]);
  expect(await log.verdict()).toBe('unknown, whole');
});

it('is stored unasked by a KMS, and not by a mere reader', async () => {
  const log = new Log();
  log.file([PINNED]);
  await summarize(log.directory, { readOnly: true });
  expect(await loadSummary(log.directory)).toBeNull();
  vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] });
  onTestFinished(() => void vi.useRealTimers());
  const stop = keepSummarized(log.directory, log.end);
  await vi.advanceTimersToNextTimerAsync();
  await stop();
  expect((await loadSummary(log.directory))?.position.end).toEqual(log.end);
});

it('reads the log once for all the marks of one policy, and again for a later one', async () => {
  const log = new Log();
  log.file([BOOT]);
  const read = vi.spyOn(LogFacts.prototype, 'all', 'get');
  onTestFinished(() => read.mockRestore());
  const found = await Promise.all(Array.from({ length: 1000 }, () => versionsBeforeMark(log.directory, APP, 1)));
  expect(found.flat()).toHaveLength(1000);
  expect(read.mock.calls.length).toBeLessThan(10);
  log.append([{ ...BOOT, composeHash: hashOf(9) }]);
  expect(await versionsBeforeMark(log.directory, APP, 1)).toHaveLength(2);
});

it('joins the logs of all root epochs', async () => {
  const log = new Log();
  const marked = (version: number) => ({ ...PINNED, composeHash: hashOf(version), appEpoch: 2, leakedAppEpoch: 1 });
  const rollback = { event: 'rollback', appId: APP, to: 1 };
  const barred = async () => (await versionsBeforeMark(log.directory, APP, 1)).map(({ name }) => Number(name));
  log.file([BOOT, marked(2)]);
  const later = [1, 2, 3, 4, 5].map((epoch) => new Log(join(log.directory, `epoch-${epoch}`)));
  for (const one of later) one.file([marked(1)]);
  expect(await log.verdict()).toBe('booted, whole');
  expect(await appsHeldTo(log.directory, 0, 6)).toEqual([APP]);
  expect(await versionsBeforeMark(log.directory, APP, 1)).toMatchObject([{ firstEpoch: 0, lastEpoch: 2 }]);
  later[4]?.append([marked(3), rollback, { ...marked(4), rootEpoch: 5 }]);
  expect(await barred()).toEqual([3, 1, 2]);
  const newest = join(log.directory, 'epoch-5');
  expect((await loadSummary(newest))?.facts.all).toEqual((await summarize(newest)).facts.all);
  expect(await appsHeldTo(log.directory, 0, 6)).toEqual([]);
});

it('ever new instances take one row', () => {
  const facts = new LogFacts();
  for (let id = 0; id < 100; id++) facts.fold({ ...BOOT, instanceId: String(id), osImageHash: hashOf(id) });
  expect(facts.of('caller')).toHaveLength(1);
});

it('ever new versions displace no way in which an application has called', () => {
  const facts = new LogFacts();
  facts.fold(BOOT);
  for (let version = 0; version <= MAX_ROWS.caller; version++) facts.fold({ ...PINNED, composeHash: hashOf(version) });
  expect([facts.trim(), facts.of('caller').length]).toEqual([false, MAX_ROWS.caller]);
  const callers = facts.of('caller').map((caller) => ({ ...caller, time: 0n }));
  expect(historyOf('part', callers).apps.get(APP)?.hasBooted).toBe(true);
});
