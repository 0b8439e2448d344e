import { spawn } from 'node:child_process';
import { readFileSync, statSync } from 'node:fs';
import { basename } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, beforeAll, beforeEach, expect, it, onTestFinished, vi } from 'vitest';
import { CountingRelay } from '../../../bench/users/counting-relay.ts';
import { saveLogs } from '../../../src/cli/audit/fetch-logs.ts';
import { reachesBackTo } from '../../../src/cli/audit/log-since.ts';
import { exportAudit } from '../../../src/cli/audit/releases.ts';
import { fetchList } from '../../../src/cli/audit/remote-logs.ts';
import { verifyAudit } from '../../../src/cli/audit/verify.ts';
import { sparePort } from '../../../src/cli/dev/free-port.ts';
import { createAdminCall } from '../../../src/cli/shared/admin/admin-client.ts';
import { testApp } from '../../support/development-kms.ts';
import { DSTACK } from '../../support/kms-process.ts';
import { filesOf, linesOf, printed } from '../../support/kms/audit-files.ts';
import { typedCall } from '../../support/kms/either-call.ts';
import { recordReleases } from '../../support/kms/record-releases.ts';
import { Replica, stopAll } from '../../support/kms/replica.ts';
import { tcpBalancer } from '../../support/tcp-balancer.ts';

vi.setConfig({ testTimeout: 120_000, hookTimeout: 180_000 });

const APP = testApp('of a long log');
const EARLY_APP = 'cd'.repeat(20);
const TOKEN = 'a'.repeat(64);
const VERIFY = { root: [], checkpoint: [], partial: false, json: true };
const PATIENT = { timeout: 60_000, interval: 100 };

let kms: Replica;
let relay: CountingRelay;
let [root, since, folder] = ['', '', ''];
let place = { admin: '', rootCa: '' };
const logBytes = (): number => linesOf(folder).join('\n').length;

beforeAll(async () => {
  const [audit, port, relayPort] = [{ segment_mib: 1 }, await sparePort(), await sparePort()];
  kms = await Replica.bootstrap([APP], { audit });
  await kms.stop();
  await recordReleases(kms.path('keys'), 4, EARLY_APP);
  await recordReleases(kms.path('keys'), 7_000, 'ab'.repeat(20));
  since = await delay(2).then(() => new Date().toISOString());
  root = await recordReleases(kms.path('keys'), 68);
  kms.core = { audit, admin: { socket: kms.path('admin.sock'), enabled: true, port, tls: {}, auth_token: TOKEN } };
  await kms.start();
  relay = new CountingRelay(port);
  await relay.listen(relayPort);
  place = { admin: `https://127.0.0.1:${relayPort}`, rootCa: kms.path('keys', 'root-ca.crt') };
  folder = kms.path('keys', 'audit');
});
beforeEach(() => void vi.stubEnv('DSTACK_KMS_ADMIN_TOKEN', TOKEN));
afterAll(async () => {
  relay.close();
  await stopAll();
});

it('verify and a backup fetch a log over one connection, beside eight that look for a balancer, and not in hex', async () => {
  const verified = await relay.during(() => printed((io) => verifyAudit(undefined, { ...VERIFY, ...place }, io)));
  const call = createAdminCall({ config: null, address: place.admin, rootCa: place.rootCa });
  const saved = await relay.during(async () => ({ ...(await saveLogs(call, kms.path('copy'), [root])) }));
  expect([verified, saved]).toMatchObject([
    { status: 0, connections: 9 },
    { problems: [], connections: 9 },
  ]);
  expect(Math.max(verified.bytes, saved.bytes)).toBeLessThan(1.05 * logBytes());
});

it('goes on over a new connection when one breaks', async () => {
  const admin = await tcpBalancer(() => kms.path('admin.sock'), 1_000_000);
  const copy = kms.path('broken');
  expect(await printed((io) => verifyAudit(copy, { ...VERIFY, admin }, io))).toMatchObject({ status: 0 });
  expect(linesOf(copy)).toEqual(linesOf(folder));
});

it('export --since fetches the end alone, unless it keeps a copy or must look for the application', async () => {
  const local = await printed((io) => exportAudit(folder, { since }, io));
  const remote = await relay.during(() => printed((io) => exportAudit(undefined, { ...place, since }, io)));
  expect(local).toMatchObject({ status: 0, out: { length: 68 }, err: '' });
  expect(remote).toMatchObject(local);
  expect(remote.bytes).toBeLessThan(0.25 * logBytes());

  expect(await printed((io) => exportAudit(kms.path('kept'), { ...place, since }, io))).toEqual(local);
  expect(linesOf(kms.path('kept'))).toEqual(linesOf(folder));
  const quiet = await printed((io) => exportAudit(undefined, { ...place, since, appId: EARLY_APP }, io));
  expect(quiet).toEqual({ status: 0, out: [], err: '' });
});

it('finds the same file in a KMS that ignores the limit of a page', async () => {
  const older = typedCall((method, message) => kms.call(method, { ...message, limit: 0 }));
  const [log] = (await fetchList(kms.call, false)).logs;
  if (log === undefined) throw new Error('the KMS has no log');
  const enoughAt = async (call: typeof older): Promise<string | undefined> => {
    const isEnough = await reachesBackTo(call, log, since);
    return filesOf(folder).findLast((path) => isEnough(basename(path), readFileSync(path)));
  };
  const holder = filesOf(folder).findLast((path) => String(/\d{4}-[^"]+/.exec(readFileSync(path, 'latin1'))) < since);
  expect([await enoughAt(older), await enoughAt(kms.call)]).toEqual([holder, holder]);
});

it('tail --follow reads no file while none changes, and then sees the next release', async () => {
  const [node = '', ...args] = [...DSTACK, 'audit', 'tail', '--follow', '-n', '1', folder];
  const child = spawn(node, args);
  onTestFinished(() => void child.kill('SIGKILL'));
  let text = '';
  child.stdout.on('data', (more: Buffer) => (text += String(more)));
  await expect.poll(() => text, PATIENT).toContain('GetAppKey');
  const bytesRead = (): number => Number(/rchar: (\d+)/.exec(readFileSync(`/proc/${child.pid}/io`, 'utf8'))?.[1]);
  const readInTwoLooks = async (before = bytesRead()): Promise<number> => delay(1_200).then(() => bytesRead() - before);
  await expect.poll(() => readInTwoLooks(), PATIENT).toBeLessThan(statSync(filesOf(folder).at(-1) ?? '').size);
  await kms.key(APP);
  await expect.poll(() => text, PATIENT).toContain('GetKey');
});
