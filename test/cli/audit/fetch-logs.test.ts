import { cpSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, expect, it, vi } from 'vitest';
import { saveLogs } from '../../../src/cli/audit/fetch-logs.ts';
import { testApp } from '../../support/development-kms.ts';
import { FIRST_FILE, linesOf } from '../../support/kms/audit-files.ts';
import { Replica, stopAll } from '../../support/kms/replica.ts';
import { typedCall } from '../../support/kms/either-call.ts';

vi.setConfig({ testTimeout: 120_000 });
afterEach(stopAll);

const APP = testApp('of saved logs');
const containing = (text: string): unknown => expect.stringContaining(text);
const rootsOf = async (kms: Replica): Promise<string[]> => (await kms.epochs()).epochs.map((root) => root.k256_pubkey);

it('saves and verifies the logs of all roots, also of a KMS that the policy refuses', async () => {
  const kms = await Replica.bootstrap([APP]);
  const copy = kms.path('copy');
  await kms.key(APP);
  await kms.rotate();
  await kms.key(APP);
  const roots = await rootsOf(kms);
  const save = async (known = roots) => {
    const saved = await saveLogs(kms.call, copy, known);
    const epochs = saved?.logs.flatMap(({ rootEpoch, end }) => (end.count > 0 ? rootEpoch : []));
    return { ...saved, epochs };
  };
  const [first, second] = await Promise.all([save(), save()]);
  expect([first, second]).toMatchObject([0, 1].map(() => ({ problems: [], epochs: [0, 1] })));
  expect(linesOf(copy)).toEqual(linesOf(kms.path('keys', 'audit')));
  expect(await save(roots.toReversed())).toMatchObject({ epochs: [], problems: { length: 2 } });
  expect(await save(roots.slice(0, 1))).toMatchObject({ epochs: [0], problems: [containing('root is not known')] });

  await kms.key(APP);
  kms.policy = JSON.stringify({ ...JSON.parse(kms.policy), kms: { mrAggregated: [] } });
  await kms.start();
  expect(await kms.complaints()).toContainEqual(containing('does not allow this KMS'));
  expect(await save()).toMatchObject({
    logs: [copy, join(copy, 'epoch-1')].map((log) => ({ end: { count: linesOf(log).length } })),
    problems: [],
    notes: [],
    epochs: [0, 1],
  });
  rmSync(kms.path('keys', 'audit', FIRST_FILE));
  expect((await save()).problems).toContainEqual(containing('no longer has log'));
});

it('keeps saved records when the log of the KMS goes back, or begins anew', async () => {
  const kms = await Replica.bootstrap([APP]);
  const [copy, audit, roots] = [kms.path('copy'), kms.path('keys', 'audit'), await rootsOf(kms)];
  cpSync(join(audit, FIRST_FILE), kms.path('snapshot'));
  await kms.key(APP);
  await saveLogs(kms.call, copy, roots);
  const saved = linesOf(copy);
  await kms.stop();
  cpSync(kms.path('snapshot'), join(audit, FIRST_FILE));
  await kms.start();
  for (const length of ['shorter', 'longer']) {
    expect((await saveLogs(kms.call, copy, roots))?.problems, length).toContainEqual(containing('cut or rewritten'));
    expect(linesOf(copy)).toEqual(saved);
    await kms.key(APP);
  }

  await kms.stop();
  rmSync(audit, { recursive: true });
  await kms.start();
  expect(await saveLogs(kms.call, copy, roots)).toMatchObject({
    logs: [{ end: { count: 3 } }],
    problems: [],
    notes: [containing('begun another log')],
  });
  const aside = readdirSync(copy).filter((name) => name.startsWith('earlier-'));
  expect(aside.map((name) => linesOf(join(copy, name)))).toEqual([saved]);

  await kms.key(APP);
  const file = join(audit, FIRST_FILE);
  writeFileSync(file, readFileSync(file, 'latin1').replace('GetKey', 'GetKez'), 'latin1');
  expect(await saveLogs(kms.call, copy, roots)).toMatchObject({
    logs: [{ end: { count: 3 } }],
    problems: [containing('was changed')],
    notes: [],
  });
});

it('names an open alarm, which the copy of a retired KMS would not show', async () => {
  const kms = await Replica.bootstrap([APP]);
  const alarms = [{ log: 'ab', url: 'https://b', replaced_by: '', records: 7 }];
  const alarmed = typedCall(async (...args) => ({ ...(await kms.call(...args)), alarms }));
  expect(await saveLogs(alarmed, kms.path('copy'), await rootsOf(kms))).toMatchObject({
    problems: [],
    notes: [containing('log ab of https://b was cut or replaced')],
  });
});

it('neither side takes a path from the other, and a KMS without the log gives null', async () => {
  const kms = await Replica.bootstrap([APP]);
  const [copy, roots] = [kms.path('copy'), await rootsOf(kms)];
  for (const file of ['../root-k256.key', 'peers.json', `${FIRST_FILE}/..`])
    await expect(kms.call('ReadAuditLog', { file })).rejects.toThrow('must have the form');
  await expect(kms.call('ReadAuditLog', { file: FIRST_FILE, root_epoch: 9 })).rejects.toThrow('no readable log');
  expect(await kms.call('ReadAuditLog', { file: FIRST_FILE, offset: 2 ** 32 - 1 })).toMatchObject({ data: '' });
  for (const change of [{ next_file: 'z/../../x' }, { next_file: FIRST_FILE }, { size: 2 ** 31 }, { data: '' }]) {
    const changed = typedCall(async (...args) => ({ ...(await kms.call(...args)), ...change }));
    await expect(saveLogs(changed, copy, roots)).rejects.toMatchObject({ code: 'UNAVAILABLE' });
  }
  await expect(saveLogs(kms.call, kms.path('policy.json'), roots)).rejects.toMatchObject({ code: 'USAGE' });
  const link = 'audit-000000000000099.jsonl';
  symlinkSync(kms.path('policy.json'), kms.path('keys', 'audit', link));
  await expect(kms.call('ReadAuditLog', { file: link })).rejects.toMatchObject({ code: 'REFUSED' });

  await expect(kms.call('Acknowledge')).rejects.toThrow('exactly one');
  await kms.call('Acknowledge', { clock: Math.floor(Date.now() / 1000) });
  expect(readFileSync(kms.path('keys', 'audit', FIRST_FILE), 'latin1')).toContain('"event":"acknowledge"');

  kms.core = { audit: { insecure_no_disk: true } };
  await kms.start();
  expect(await saveLogs(kms.call, copy, roots)).toBeNull();
});
