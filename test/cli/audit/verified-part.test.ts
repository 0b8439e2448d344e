import { appendFileSync, cpSync, readFileSync, renameSync, rmSync, utimesSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { afterEach, expect, it, vi } from 'vitest';
import { saveLogs } from '../../../src/cli/audit/fetch-logs.ts';
import { verifyAudit } from '../../../src/cli/audit/verify.ts';
import { acknowledge } from '../../../src/cli/kms/acknowledge.ts';
import type { AdminCall } from '../../../src/cli/shared/admin/admin-client.ts';
import { NO_RECORDS, recordLine, statedEnd } from '../../../src/kms/audit/chain.ts';
import { firstRecordOf } from '../../../src/kms/audit/segment-files.ts';
import { summarize } from '../../../src/kms/audit/summary.ts';
import { testApp } from '../../support/development-kms.ts';
import { filesOf, FIRST_FILE, linesOf, printed, textOf } from '../../support/kms/audit-files.ts';
import { recordReleases } from '../../support/kms/record-releases.ts';
import { Replica, stopAll } from '../../support/kms/replica.ts';

vi.setConfig({ testTimeout: 120_000 });
afterEach(stopAll);

const APP = testApp('of a long log');
const containing = (text: string): unknown => expect.stringContaining(text);
const startOf = (path: string): number => Number(firstRecordOf(basename(path)));

/** A KMS with a log of three files, and its verified copy. */
async function savedKms() {
  const kms = await Replica.bootstrap([APP], { audit: { segment_mib: 1 } });
  await kms.stop();
  await recordReleases(kms.path('keys'), 2_800);
  await kms.start();
  const copy = kms.path('copy');
  const save = async () => {
    const roots = (await kms.epochs()).epochs.map((root) => root.k256_pubkey);
    const fetched = new Set<unknown>();
    const call: AdminCall = (method, request, timeoutMs) => {
      if (request !== undefined && 'file' in request) fetched.add(request['file']);
      return kms.call(method, request, timeoutMs);
    };
    return { ...(await saveLogs(call, copy, roots)), fetched: [...fetched] };
  };
  expect(await save()).toMatchObject({ problems: [], fetched: { length: 3 }, logs: [{ from: 1 }] });
  const [first = '', middle = '', last = ''] = filesOf(copy);
  return { kms, copy, save, first, middle, last };
}

it('reads only the last verified file again, unless an earlier one has changed', async () => {
  const { kms, copy, save, first, middle, last } = await savedKms();
  await kms.key(APP);
  const [fetched, from] = [[basename(last)], startOf(last)];
  expect(await save()).toMatchObject({
    problems: [],
    fetched,
    logs: [{ first: 1, from, end: { count: linesOf(copy).length } }],
  });
  // Release 0.4 keeps neither file.
  for (const name of ['verified.json', 'summary']) rmSync(join(copy, name));
  renameSync(middle, kms.path('away'));
  expect((await save()).problems).toContainEqual(containing('are missing'));
  renameSync(kms.path('away'), middle);
  writeFileSync(join(copy, 'verified.json'), '{');
  expect(await save()).toMatchObject({ problems: [], logs: [{ from: 1 }] });
  expect(await summarize(copy)).toMatchObject({ isWhole: true });

  for (const file of [first, middle]) {
    renameSync(file, kms.path('away'));
    for (const _ of [1, 2]) expect((await save()).problems).toEqual([containing(`lacks ${basename(file)}`)]);
    renameSync(kms.path('away'), file);
  }
  const bytes = readFileSync(middle, 'utf8');
  const write = (text: string, time: number): void => {
    writeFileSync(middle, text);
    utimesSync(middle, time, time);
  };
  write(bytes.replace('"peer"', '"pear"'), 1);
  for (const _ of [1, 2]) expect((await save()).problems).toEqual([containing('was changed')]);
  write(bytes, 2);
  expect(await save()).toMatchObject({ problems: [], logs: [{ first: 1, from: startOf(middle) }] });

  // Damage that keeps the size and the time shows in a full verification, and before the KMS deletes anything.
  write(bytes.replace('"peer"', '"pear"'), 2);
  expect(await save()).toMatchObject({ problems: [], fetched, logs: [{ from }] });
  const options = { root: [], checkpoint: [], partial: false, json: false };
  expect(await printed((io) => verifyAudit(copy, options, io))).toMatchObject({ status: 1 });
  await expect(acknowledge(kms.call, { archived: copy })).rejects.toThrow('is not whole');
});

it('finds a log that was cut, even if the copy has lost the same end', async () => {
  const { kms, save, last } = await savedKms();
  const own = kms.path('keys', 'audit', basename(last));
  cpSync(own, kms.path('snapshot'));
  await kms.key(APP);
  await save();
  await kms.stop();
  cpSync(kms.path('snapshot'), own);
  rmSync(last);
  await kms.start();
  for (const _ of [1, 2]) expect((await save()).problems).toEqual([containing('cut or rewritten')]);
});

it('lets archived files leave, also those of an earlier root, and says what it has never verified', async () => {
  const { kms, copy, save, first, middle, last } = await savedKms();
  await kms.rotate();
  const records = (await save()).logs?.[0]?.records;
  // The KMS now keeps its list of files.
  await delay(1_100);
  const page = () => kms.call('ReadAuditLog', { file: basename(last) });
  expect(await page()).toMatchObject({ previous_file: basename(middle) });
  await acknowledge(kms.call, { archived: copy });
  expect(await page()).toMatchObject({ previous_file: '' });
  for (const file of [middle, first]) {
    renameSync(file, kms.path(basename(file)));
    expect(await save()).toMatchObject({ problems: [], logs: [{ first: 1, records }, {}] });
  }
  rmSync(copy, { recursive: true });
  expect(await save()).toMatchObject({ problems: [], logs: [{ first: startOf(last) }, {}] });
  for (const file of [middle, first]) renameSync(kms.path(basename(file)), file);
  expect(await save()).toMatchObject({ problems: [], logs: [{ first: 1, from: 1 }, {}] });
});

it('takes no record of a deletion that the KMS found at its start', async () => {
  const { kms, copy, save, middle, last } = await savedKms();
  await kms.stop();
  const own = kms.path('keys', 'audit', basename(last));
  const lines = readFileSync(own, 'utf8').split('\n').slice(0, -1);
  const members = `"event":"retention","through":${startOf(middle) - 1},"before":"2020"`;
  writeFileSync(own, textOf([...lines, recordLine(statedEnd(String(lines.at(-1))) ?? NO_RECORDS, members).line]));
  appendFileSync(own, Buffer.alloc(100_000));
  rmSync(kms.path('keys', 'audit', FIRST_FILE));
  rmSync(copy, { recursive: true });
  await kms.start();
  expect((await save()).problems).toEqual([expect.stringMatching(/lacks records 1 to .*put the files back$/)]);
});
