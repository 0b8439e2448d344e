import {
  appendFileSync,
  constants,
  copyFileSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { SegmentFiles } from '../../../src/kms/audit/segment-files.ts';
import { readSegment } from '../../../src/kms/audit/segment.ts';
import { verifyLog } from '../../../src/kms/audit/verify-log.ts';
import { NO_RECORDS, recordLine } from '../../../src/kms/audit/chain.ts';
import { Disk, newDirectory, openLog, releaseOf, releaseTo, root } from '../../support/kms/audit-log.ts';
import { refusedWith } from '../../support/refused-with.ts';

const segments = (directory: string): string[] =>
  readdirSync(directory)
    .filter((name) => name.endsWith('.jsonl'))
    .toSorted();
const lastSegment = (directory: string): string => join(directory, segments(directory).at(-1) ?? '');
const report = (directory: string) => verifyLog({ directory, root, checkpoints: [], isPartial: false });

/** `peer` of every release in the log, in order. */
function peersIn(directory: string): string[] {
  const peers: string[] = [];
  for (const name of segments(directory))
    readSegment(readFileSync(join(directory, name)), (record) => {
      if (record['release'] !== undefined) peers.push(String(record['peer']));
    });
  return peers;
}

describe('the audit log', () => {
  it('has one record for each release of 64 callers, over many files and a restart', async () => {
    const directory = newDirectory(onTestFinished);
    const released: string[] = [];
    for (const run of ['first', 'second']) {
      const { audit } = await openLog(directory);
      await Promise.all(
        Array.from({ length: 64 }, async (_, caller) => {
          for (let call = 0; call < 10; call++) {
            await audit.append(releaseTo(`${run} ${caller} ${call}`));
            released.push(`${run} ${caller} ${call}`);
          }
        }),
      );
      await audit.close();
    }
    expect(peersIn(directory).toSorted()).toEqual(released.toSorted());
    expect(await report(directory)).toMatchObject({ problems: [], releases: 1280, first: 1 });
    expect(segments(directory).length).toBeGreaterThan(10);
  });

  it('contains a record before the caller goes on', async () => {
    const directory = newDirectory(onTestFinished);
    const { audit } = await openLog(directory);
    await audit.append(releaseTo('now'));
    expect(peersIn(directory)).toEqual(['now']);
    await audit.close();
  });

  it('opens its file so that a write returns only when the record is on the disk', async () => {
    const directory = newDirectory(onTestFinished);
    const disk = new Disk(directory);
    const opened = vi.spyOn(disk, 'openFile');
    const { audit } = await openLog(directory, disk);
    await audit.close();
    const [, flags] = opened.mock.calls.find(([path]) => String(path).endsWith('.jsonl')) ?? [];
    expect(Number(flags) & constants.O_DSYNC).toBe(constants.O_DSYNC);
  });

  it('writes the records of one turn of the event loop together', async () => {
    const directory = newDirectory(onTestFinished);
    const { audit } = await openLog(directory);
    const first = audit.append(releaseTo('first')).then(() => peersIn(directory));
    const writes = vi.spyOn(SegmentFiles.prototype, 'write');
    await Promise.resolve();
    await audit.append(releaseTo('second'));
    expect(await first).toEqual(['first', 'second']);
    expect(writes).toHaveBeenCalledOnce();
    expect(String(writes.mock.calls[0]?.[0]).trim().split('\n')).toHaveLength(2);
    await audit.close();
  });

  it('has no key name in the clear, and the same hash for the same name', async () => {
    const directory = newDirectory(onTestFinished);
    const { audit } = await openLog(directory);
    for (const keyName of ['secret name', 'other name', 'secret name'])
      await audit.append(releaseTo('peer', { method: 'GetKey', keyName }));
    await audit.close();
    const text = readFileSync(lastSegment(directory), 'latin1');
    expect(text).not.toContain('name"');
    const tags = [...text.matchAll(/"key":"([0-9a-f]{64})"/g)].map(([, tag]) => tag);
    expect(tags).toHaveLength(3);
    expect([tags[0] === tags[2], tags[0] === tags[1]]).toEqual([true, false]);
  });

  it('cuts off what an interrupted write left, says so, and goes on', async () => {
    const directory = newDirectory(onTestFinished);
    const first = await openLog(directory);
    await first.audit.append(releaseTo('whole'));
    await first.audit.close();
    const file = lastSegment(directory);
    const { length } = readSegment(readFileSync(file));
    truncateSync(file, length);
    appendFileSync(file, `{"n":99,"time":"${'x'.repeat(3000)}`);
    const { audit, said } = await openLog(directory);
    await audit.append(releaseTo('next'));
    await audit.close();
    expect(said[0]).toMatch(/^warn: the last write of the audit log was interrupted/);
    expect(peersIn(directory)).toEqual(['whole', 'next']);
    expect((await report(directory)).problems).toEqual([]);
  });

  it.each<[string, (file: string, directory: string) => void]>([
    ['removed', (file) => rmSync(file)],
    ['moved away', (file) => renameSync(file, `${file}.old`)],
    ['replaced by a copy', (file) => (copyFileSync(file, `${file}.new`), renameSync(`${file}.new`, file))],
    ['removed with its folder', (_, directory) => rmSync(directory, { recursive: true, maxRetries: 5 })],
  ])('puts its open file back when that was %s', async (_, displace) => {
    const directory = newDirectory(onTestFinished);
    const { audit } = await openLog(directory);
    await audit.append(releaseTo('before'));
    displace(lastSegment(directory), directory);
    await audit.append(releaseTo('after'));
    expect(peersIn(directory)).toEqual(['before', 'after']);
    await audit.close();
    expect((await report(directory)).problems).toEqual([]);
  });

  it('releases nothing while its open file cannot be put back, and loses no record', async () => {
    const directory = newDirectory(onTestFinished);
    const { audit } = await openLog(directory);
    await audit.append(releaseTo('before'));
    const file = lastSegment(directory);
    rmSync(file);
    mkdirSync(file);
    await expect(audit.append(releaseTo('refused'))).rejects.toMatchObject({ code: 'NOT_READY' });
    rmSync(file, { recursive: true });
    await vi.waitFor(() => audit.append(releaseTo('after')), { timeout: 30_000, interval: 250 });
    await audit.close();
    expect(peersIn(directory)).toEqual(['before', 'after']);
  });

  it('keeps a copy when whole records behind the last good one are damaged, and reports it for ever', async () => {
    const directory = newDirectory(onTestFinished);
    const first = await openLog(directory);
    for (const peer of ['a', 'b', 'c']) await first.audit.append(releaseTo(peer));
    await first.audit.close();
    const file = lastSegment(directory);
    const before = readFileSync(file);
    writeFileSync(file, before.toString('latin1').replace('"peer":"b"', '"peer":"x"'), 'latin1');
    const { audit, said } = await openLog(directory);
    await audit.append(releaseTo('next'));
    await audit.close();
    expect(said[0]).toMatch(/^error: the audit log is damaged/);
    expect(peersIn(directory)).toEqual(['a', 'next']);
    const copy = readdirSync(directory).find((name) => name.includes('.damaged-')) ?? '';
    expect(readFileSync(join(directory, copy)).length).toBe(before.length);
    expect((await report(directory)).problems).toEqual([expect.stringContaining(copy)]);
  });
});

describe('a full disk', () => {
  it('is an alarm while there is room, then refuses releases, and is over without a restart', async () => {
    const directory = newDirectory(onTestFinished);
    const disk = new Disk(directory);
    const { audit, said } = await openLog(directory, disk);
    const next = join(directory, 'next');
    while ((statSync(next, { throwIfNoEntry: false })?.size ?? 0) < 65_536) await delay(1);
    disk.isFull = true;
    const released: string[] = [];
    const refused = async (): Promise<unknown> => {
      for (;;) {
        const peer = `call ${released.length}`;
        const app = released.length.toString(16).padStart(40, '0');
        const error: unknown = await audit.append(releaseOf(app, peer)).then(
          () => null,
          (reason: unknown) => reason,
        );
        if (error !== null) return error;
        released.push(peer);
      }
    };
    expect(await refused()).toMatchObject({
      code: 'NOT_READY',
      cause: { code: 'AUDIT_LOG_UNWRITABLE', cause: { code: 'ENOSPC' } },
    });
    // The current file and the next one were allocated before the disk was full.
    expect(released.length).toBeGreaterThan(100);
    expect(said.map((text) => text.slice(0, 60))).toEqual(
      [
        'error: the next file of the audit log cannot be allocated: no',
        'error: the audit log cannot be written: no application gets ',
      ].map((text) => text.slice(0, 60)),
    );
    expect(audit.problem).toContain('ENOSPC');

    disk.isFull = false;
    await vi.waitFor(() => audit.append(releaseTo('again')), 30_000);
    expect(audit.problem).toBeNull();
    await audit.close();
    expect(peersIn(directory)).toEqual([...released, 'again']);
    expect((await report(directory)).problems).toEqual([]);
  });

  it('leaves half of the last room to others, however often one application asks', async () => {
    const directory = newDirectory(onTestFinished);
    const disk = new Disk(directory);
    const { audit } = await openLog(directory, disk);
    const next = join(directory, 'next');
    while ((statSync(next, { throwIfNoEntry: false })?.size ?? 0) < 65_536) await delay(1);
    disk.isFull = true;
    const keysOf = async (appId: string): Promise<readonly [number, unknown]> => {
      for (let count = 0; ; count++)
        try {
          await audit.append(releaseOf(appId, 'peer'));
        } catch (error) {
          return [count, error];
        }
    };
    const [greedy, refusal] = await keysOf('aa'.repeat(20));
    expect(refusal).toMatchObject({ code: 'NOT_READY' });
    expect(audit.problem).toContain('ENOSPC');
    expect(greedy).toBeGreaterThan(50);
    const [other] = await keysOf('bb'.repeat(20));
    expect(other).toBeGreaterThan(10);
    await audit.close();
  });

  it('keeps room for a handover from applications, restarts and backups', async () => {
    const directory = newDirectory(onTestFinished);
    const disk = new Disk(directory);
    const open = async () => (await openLog(directory, disk, 262_144)).audit;
    const untilRefused = async (append: (count: number) => Promise<void>): Promise<number> => {
      let count = 0;
      while ((await Promise.allSettled([append(count)]))[0].status === 'fulfilled') count++;
      return count;
    };
    await (await open()).close();
    disk.isFull = true;
    rmSync(join(directory, 'next'));
    for (let start = 0; start < 30; start++) {
      const audit = await open();
      await untilRefused((count) => audit.append(releaseOf(count.toString(16).padStart(40, '0'), 'app')));
      await audit.signNow().catch(() => undefined);
      await audit.close();
    }
    const audit = await open();
    const backup = { id: '', latestRootEpoch: 0, latestRootEpochHash: '', threshold: 1, holders: [] };
    const recordBackup = () => audit.appendSigned({ release: 'CreateBackup', peer: 'admin', backup });
    expect(await untilRefused(recordBackup)).toBeGreaterThan(1);
    const together = await Promise.allSettled([
      audit.appendSigned({ event: 'time' }),
      audit.append(releaseTo('successor', { method: 'GetKmsKey' })),
      recordBackup(),
    ]);
    expect(together.map(({ status }) => status)).toEqual(['rejected', 'fulfilled', 'rejected']);
    await audit.appendSigned({ event: 'retention' });
    expect(audit.problem).toContain('ENOSPC');
    await audit.close();
    expect(peersIn(directory).at(-1)).toBe('successor');
    expect(await report(directory)).toMatchObject({ problems: [], unsigned: null });
  });

  it('has its blocks before it is needed', async () => {
    const directory = newDirectory(onTestFinished);
    const { audit } = await openLog(directory);
    await audit.append(releaseTo('peer'));
    await audit.close();
    for (const file of [lastSegment(directory), join(directory, 'next')]) {
      const { size, blocks } = statSync(file);
      expect([size, blocks * 512 >= size]).toEqual([65_536, true]);
    }
  });
});

it('a log in a later format is left as it is, and nothing is released', async () => {
  const directory = newDirectory(onTestFinished);
  await (await openLog(directory)).audit.close();
  const path = lastSegment(directory);
  const { segment } = JSON.parse(readFileSync(path, 'utf8').split('\n', 1).join());
  const { line } = recordLine(NO_RECORDS, `"segment":${JSON.stringify({ ...segment, version: 2 })}`);
  writeFileSync(path, `${line}\n`);
  const { audit } = await openLog(directory);
  onTestFinished(() => audit.close());
  await expect(audit.append(releaseTo('a'))).rejects.toEqual(
    refusedWith('NOT_READY', 'cannot be continued: it has format version 2'),
  );
  expect(readFileSync(path, 'utf8')).toBe(`${line}\n`);
});

it('a release is refused when the open file was moved and cut short', async () => {
  const directory = newDirectory(onTestFinished);
  const { audit } = await openLog(directory);
  onTestFinished(() => audit.close());
  await audit.append(releaseTo('a'));
  renameSync(lastSegment(directory), join(directory, 'moved'));
  truncateSync(join(directory, 'moved'), 10);
  await expect(audit.append(releaseTo('b'))).rejects.toEqual(
    refusedWith('NOT_READY', 'was moved and cut short while it was open'),
  );
});

it('refuses releases while a write hangs, says why, and goes on when the write ends', async () => {
  const directory = newDirectory(onTestFinished);
  const { audit } = await openLog(directory);
  onTestFinished(() => audit.close());
  let resume = (): void => undefined;
  const write = vi.spyOn(SegmentFiles.prototype, 'write');
  write.mockImplementationOnce(async function (this: SegmentFiles, records) {
    await new Promise<void>((resolve) => (resume = resolve));
    return this.write(records);
  });
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] });
  onTestFinished(() => void vi.useRealTimers());
  const first = audit.append(releaseTo('written late'));
  while (write.mock.calls.length === 0) await new Promise(setImmediate);
  const outcomes = Promise.allSettled([first, audit.append(releaseTo('waiting'))]);
  await vi.advanceTimersByTimeAsync(20_000);
  expect(await outcomes).toMatchObject([{ reason: { code: 'NOT_READY' } }, { reason: { code: 'NOT_READY' } }]);
  await expect(audit.append(releaseTo('later'))).rejects.toMatchObject({ code: 'NOT_READY' });
  expect(audit.problem).toBe('its disk has not finished a write in 15000 ms');

  vi.useRealTimers();
  resume();
  await expect.poll(() => audit.problem, { timeout: 30_000 }).toBeNull();
  await audit.append(releaseTo('afterwards'));
  expect(peersIn(directory)).toEqual(['written late', 'afterwards']);
});
