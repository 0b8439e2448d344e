import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { cpSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { afterEach, expect, it, onTestFinished, vi } from 'vitest';
import { saveLogs } from '../../../src/cli/audit/fetch-logs.ts';
import { exportAudit, tailAudit } from '../../../src/cli/audit/releases.ts';
import { verifyAudit } from '../../../src/cli/audit/verify.ts';
import { acknowledge } from '../../../src/cli/kms/acknowledge.ts';
import type { AdminCall } from '../../../src/cli/shared/admin/admin-client.ts';
import { PAGE_BYTES } from '../../../src/kms/audit/log-pages.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { testApp } from '../../support/development-kms.ts';
import { DSTACK } from '../../support/kms-process.ts';
import { filesOf, FIRST_FILE, linesOf, printed } from '../../support/kms/audit-files.ts';
import { recordReleases } from '../../support/kms/record-releases.ts';
import { Replica, stopAll, unattended } from '../../support/kms/replica.ts';
import { serving } from '../../support/kms/onboard-client.ts';
import { sparePort } from '../../../src/cli/dev/free-port.ts';
import { TlsClient } from '../../support/tls-client.ts';
import { typedCall } from '../../support/kms/either-call.ts';

vi.setConfig({ testTimeout: 120_000 });
afterEach(stopAll);

const APP = testApp('of a KMS without a shell');
const PATIENT = { timeout: 60_000, interval: 100 };
const VERIFY = { root: [], checkpoint: [], partial: false, json: false };
const audit = { segment_mib: 1 };
const containing = (text: string): unknown => expect.stringContaining(text);
const verified = (kms: Replica, folder?: string, partial = false) =>
  printed((io) => verifyAudit(folder, { ...VERIFY, partial, admin: `unix:${kms.path('admin.sock')}` }, io));

/** Stops the KMS first. */
async function record(kms: Replica, releases: number): Promise<string> {
  await kms.stop();
  return recordReleases(kms.path('keys'), releases);
}

it('the audit commands read and verify the log through the admin port', async () => {
  const [port, token] = [await sparePort(), hex(randomBytes(32))];
  const kms = await Replica.bootstrap([APP], { audit });
  const root = await record(kms, 1_500);
  kms.core = { audit, admin: { socket: kms.path('admin.sock'), enabled: true, port, tls: {}, auth_token: token } };
  await kms.start();
  await kms.key(APP);
  const place = { admin: `https://127.0.0.1:${port}`, rootCa: kms.path('keys', 'root-ca.crt') };
  const verify = () => printed((io) => verifyAudit(undefined, { ...VERIFY, ...place, root: [root], json: true }, io));
  expect(await verify()).toMatchObject({ status: 1, err: containing('wants the token') });
  vi.stubEnv('DSTACK_KMS_ADMIN_TOKEN', token);
  onTestFinished(() => void vi.unstubAllEnvs());
  expect(JSON.parse((await verify()).out.join())).toMatchObject({ whole: true, releases: 1_501, unsigned: null });
  expect(await printed((io) => exportAudit(undefined, { ...place, appId: 'abcdabcd' }, io))).toMatchObject({
    status: 1,
  });
  const exported = await printed((io) => exportAudit(kms.path('copy'), { ...place, appId: hex(APP.appId) }, io));
  expect(exported).toEqual({ status: 0, out: [containing('"GetKey"')], err: '' });
  for (const lines of ['1', '1400']) {
    const options = { lines, follow: false, json: true };
    expect(await printed((io) => tailAudit(undefined, { ...options, ...place }, io))).toEqual(
      await printed((io) => tailAudit(kms.path('keys', 'audit'), options, io)),
    );
  }
  expect(await printed((io) => verifyAudit(undefined, VERIFY, io))).toMatchObject({ status: 2 });

  mkdirSync(kms.path('tmp'));
  const [node = '', ...args] = [...DSTACK, 'audit', 'tail', '-f', '--admin', place.admin, '--root-ca', place.rootCa];
  const child = spawn(node, args, { env: { ...process.env, TMPDIR: kms.path('tmp') } });
  onTestFinished(() => void child.kill('SIGKILL'));
  let text = '';
  child.stdout.on('data', (more: Buffer) => (text += String(more)));
  await expect.poll(() => text.match(/GetKey/g), PATIENT).toHaveLength(1);
  await kms.key(APP);
  await expect.poll(() => text.match(/GetKey/g), PATIENT).toHaveLength(2);
  child.kill('SIGINT');
  expect(await once(child, 'exit')).toEqual([null, 'SIGINT']);
  expect(readdirSync(kms.path('tmp')).filter((name) => name.startsWith('dstack-audit'))).toEqual([]);
});

it('a copy grows by bounded pages wherever it is interrupted, and only a whole copy lets the KMS delete', async () => {
  const kms = await Replica.bootstrap([APP], { audit });
  const [copy, own, early, other] = [kms.path('copy'), kms.path('keys', 'audit'), kms.path('early'), kms.path('other')];
  await verified(kms, early);
  const roots = [await record(kms, 2_800)];
  await kms.start();
  const pages: number[] = [];
  const failingAfter = (calls: number): AdminCall =>
    typedCall(async (method, message?: { file?: string }) => {
      if (message?.file && calls-- === 0) throw new Error('interrupted');
      const response = await kms.call(method, message);
      pages.push(String(response['data']).length / 2);
      return response;
    });
  for (let calls = 0; calls < 6; calls++)
    await expect(saveLogs(failingAfter(calls), copy, roots)).rejects.toThrow('interrupted');
  expect(Math.max(...pages.splice(0))).toBe(PAGE_BYTES);
  expect(await saveLogs(kms.call, copy, roots)).toMatchObject({
    logs: [{ end: { count: linesOf(own).length } }],
    problems: [],
    notes: [],
  });
  await saveLogs(failingAfter(1), copy, roots);
  expect(Math.max(...pages)).toBeLessThan(1_000);

  const files = filesOf(own);
  cpSync(copy, other, { recursive: true });
  writeFileSync(`${other}/${FIRST_FILE}`, 'x', { flag: 'r+' });
  await expect(acknowledge(kms.call, { archived: other })).rejects.toThrow('is not whole');
  rmSync(`${other}/${FIRST_FILE}`);
  await expect(acknowledge(kms.call, { archived: other })).rejects.toThrow('lacks records 1 to');
  await expect(acknowledge(kms.call, { archived: own })).rejects.toThrow('as a copy');
  const wrongHead = typedCall((method, message = {}) =>
    kms.call(method, JSON.parse(JSON.stringify(message).replace('"head":"', '"head":"0')) as object),
  );
  await expect(acknowledge(wrongHead, { archived: copy })).rejects.toThrow('continues the archive');
  expect(filesOf(own)).toEqual(files);

  expect((await acknowledge(kms.call, { archived: copy })).text).toEqual([containing('has deleted')]);
  expect(filesOf(own)).toEqual(files.slice(-1));
  const nothing = { status: 1, text: [containing('Nothing was deleted')] };
  expect(await acknowledge(kms.call, { archived: copy })).toMatchObject(nothing);
  const named = expect.arrayContaining([containing('deleted as archived')]);
  expect(await verified(kms, copy)).toMatchObject({ status: 0, out: named });
  // The token alone must not make records vanish unnoticed.
  expect(await verified(kms)).toMatchObject({ status: 1, out: named });
  expect(await verified(kms, early, true)).toMatchObject({ status: 0, err: containing('never saved') });
});

it('a full log lets the roots out by backup and handover after seven restarts, and can be archived', async () => {
  const holder = async (name: string) => ({
    name,
    recipient: await identityToRecipient(await generateX25519Identity()),
  });
  const backup = { threshold: 2, holders: [await holder('a'), await holder('b')] };
  const kms = await Replica.bootstrap([APP], { audit, backup });
  const roots = [await record(kms, 1_500)];
  // A folder in its place keeps the next file from being allocated, as a full disk does.
  const next = kms.path('keys', 'audit', 'next');
  rmSync(next);
  mkdirSync(next);
  await record(kms, 1_500);
  for (let start = 0; start < 7; start++) await kms.start();
  await expect(kms.key(APP)).rejects.toThrow('audit log');

  await kms.call('Acknowledge', { backup: (await kms.call('CreateBackup'))['backup'] });
  const { key } = await (await kms.join()).key(APP);
  expect(await kms.complaints()).toContainEqual(containing('failed releases cannot be recorded'));
  expect(await saveLogs(kms.call, kms.path('copy'), roots)).toMatchObject({ problems: [] });
  const methods = new Set(linesOf(kms.path('copy')).map((line) => JSON.parse(line).release));
  expect([...methods].slice(-2)).toEqual(['CreateBackup', 'GetKmsKey']);
  await acknowledge(kms.call, { archived: kms.path('copy') });
  expect(filesOf(kms.path('keys', 'audit'))).toHaveLength(1);
  rmSync(next, { recursive: true });
  await expect.poll(() => kms.key(APP), PATIENT).toMatchObject({ key });
});

it('an administrator clears the alarm about a replica that was deployed again, and sets the time of retention', async () => {
  const kms = await Replica.bootstrap([APP]);
  const peer = new Replica({ port: await sparePort() });
  peer.policy = kms.policy;
  kms.core = { audit: { peers: [peer.url] } };
  const deploy = async (): Promise<void> => {
    await peer.stop();
    rmSync(peer.path('keys'), { recursive: true, force: true });
    peer.core = unattended((await kms.newest()).k256_pubkey, [kms.url]);
    await kms.openWindow();
    await serving(await peer.start());
    await kms.start();
  };
  const metric = async (): Promise<string | undefined> => {
    const client = new TlsClient(kms.port);
    const { body } = await client.get('/metrics').finally(() => client.close());
    return /^dstack_kms_peer_audit_logs_broken (\d+)/m.exec(String(body))?.[1];
  };
  await deploy();
  await expect.poll(() => readdirSync(kms.path('keys', 'audit')), PATIENT).toContain('peers.json');
  await deploy();
  await expect.poll(metric, PATIENT).toBe('1');
  const { status, text } = await acknowledge(kms.call, {});
  expect([status, text[0]]).toEqual([1, containing(peer.url)]);
  const alarm = /--alarm (\w+)/.exec(text.join())?.[1] ?? '';
  await expect(acknowledge(kms.call, { alarm: 'ab' })).rejects.toThrow('no alarm');
  await expect(kms.call('Acknowledge', { alarm, clock: 1 })).rejects.toThrow('exactly one');
  await acknowledge(kms.call, { alarm });
  expect(await metric()).toBe('0');

  await kms.stop();
  const file = kms.path('keys', 'audit', 'retention.json');
  writeFileSync(file, '{"time":"2020-01-01T00:00:00Z"}');
  kms.core = { audit: { peers: [peer.url], retention_days: 30 } };
  await kms.start();
  const began = Date.now();
  await expect(kms.call('Acknowledge', { clock: Math.floor(began / 1000) - 3_600 })).rejects.toThrow('not your time');
  expect(readFileSync(file, 'utf8')).toContain('2020-');
  await acknowledge(kms.call, { clock: true });
  expect(Date.parse((JSON.parse(readFileSync(file, 'utf8')) as { time: string }).time)).toBeGreaterThanOrEqual(began);
  expect(await metric()).toBe('0');
  expect((await verified(kms)).out.slice(-3)).toEqual([
    'Acknowledged:',
    containing(`alarm about log ${alarm}`),
    containing('confirmed the clock'),
  ]);
});
