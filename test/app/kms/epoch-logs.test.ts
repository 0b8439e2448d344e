import { cpSync, existsSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { afterEach, expect, it } from 'vitest';
import { exportAudit, tailAudit } from '../../../src/cli/audit/releases.ts';
import { verifyAudit } from '../../../src/cli/audit/verify.ts';
import { rollBackEpoch } from '../../../src/cli/kms/epochs.ts';
import { testApp } from '../../support/development-kms.ts';
import { printed } from '../../support/kms/audit-files.ts';
import { Replica } from '../../support/kms/replica.ts';
import { stopAll } from '../../support/kms/replicas.ts';
import { portOf } from '../../support/recorded-kms.ts';
import { TlsClient } from '../../support/tls-client.ts';

const APP = testApp('logged');
const containing = (text: string): unknown => expect.stringContaining(text);

afterEach(stopAll);

it('the audit commands show a rollback, and miss the log of an earlier root', async () => {
  const kms = await Replica.bootstrap([APP]);
  const [yesterday, directory] = [kms.policy, kms.path('keys', 'audit')];
  await kms.rotate();
  const root = (await kms.epochs()).epochs.map(({ k256_pubkey: key }) => key);
  await kms.key(APP);
  kms.policy = yesterday;
  await rollBackEpoch(kms.call, { rootEpoch: 0 });
  await kms.key(APP);
  const checkpoint = [kms.url];
  expect(
    await printed((io) => verifyAudit(directory, { root, checkpoint, partial: false, json: false }, io)),
  ).toMatchObject({ status: 0 });
  await kms.stop();
  const tail = async (lines: string, json: boolean) =>
    (await printed((io) => tailAudit(directory, { lines, follow: false, json }, io))).out;
  const verify = (roots: string[], partial = false) =>
    printed((io) => verifyAudit(directory, { root: roots, checkpoint: [], partial, json: false }, io));
  const rollback = containing('ordered the root epoch back from 1 to 0');
  expect(await tail('2', false)).toEqual([containing('root epoch 1, app epoch 0'), rollback, containing('GetKey')]);
  expect(await tail('2', true)).toEqual([containing('"rootEpoch":1'), expect.not.stringContaining('rootEpoch')]);
  expect(await verify(root)).toMatchObject({ status: 0, out: expect.arrayContaining([rollback]) });

  rmSync(`${directory}/audit-000000000000001.jsonl`);
  for (const [roots, says] of [
    [root, `no log of root ${root[0]}`],
    [root.slice(1), 'root epoch 0 is missing'],
    [[], 'root epoch 0 is missing'],
  ] as const)
    expect(await verify([...roots])).toMatchObject({ status: 1, out: expect.arrayContaining([containing(says)]) });
  expect(await printed((io) => exportAudit(directory, {}, io))).toMatchObject({ status: 1 });
  expect(await verify([], true)).toMatchObject({ status: 0 });
  await kms.start();
  expect(await verify(root)).toMatchObject({
    status: 1,
    out: expect.arrayContaining([containing('epoch 0 is missing')]),
  });
}, 120_000);

it('a root that takes the number of a lost one does not continue its log', async () => {
  const [lost, kms] = [await Replica.bootstrap([APP]), await Replica.bootstrap([APP])];
  await lost.rotate();
  await lost.stop();
  const directory = kms.path('keys', 'audit');
  cpSync(lost.path('keys', 'audit', 'epoch-1'), `${directory}/epoch-1`, { recursive: true });
  await kms.rotate();
  await kms.key(APP);
  expect(await printed((io) => exportAudit(directory, {}, io))).toMatchObject({
    status: 0,
    out: [containing('"rootEpoch":1')],
  });
  expect(readdirSync(directory)).toContainEqual(containing('epoch-1.replaced-'));
}, 120_000);

it("a rotation does not clear the alarm about a peer's audit log, and an administrator still can", async () => {
  const kms = await Replica.bootstrap([APP]);
  writeFileSync(
    kms.path('keys', 'audit', 'peers.json'),
    JSON.stringify({ peer_audit_checkpoints: [], broken: ['ab'] }),
  );
  await kms.rotate();
  const client = new TlsClient(portOf(kms.app));
  const { body } = await client.get('/metrics').finally(() => client.close());
  expect(String(body)).toContain('dstack_kms_peer_audit_logs_broken 1');
  await kms.call('Acknowledge', { alarm: 'ab' });
  expect(await kms.call('ReadAuditLog')).toMatchObject({ alarms: [] });
  await kms.start();
  expect(await kms.call('ReadAuditLog')).toMatchObject({ alarms: [] });
}, 120_000);

it('the room for the next root is taken with it, and a retired log keeps none', async () => {
  const kms = await Replica.bootstrap([APP]);
  const audit = (...names: string[]): string => kms.path('keys', 'audit', ...names);
  writeFileSync(audit('epoch-1'), '');
  expect((await kms.epochs('CreateRootEpoch')).problems).toEqual([
    containing('no room for the records of root epoch 1'),
  ]);
  expect(await kms.complaints()).toEqual([containing('warning the next root cannot be activated safely')]);
  rmSync(audit('epoch-1'));
  expect((await kms.epochs()).problems).toEqual([]);
  const { ino } = statSync(audit('epoch-1', 'next'));
  await kms.rotate();
  expect(statSync(audit('epoch-1', 'audit-000000000000001.jsonl')).ino).toBe(ino);
  await kms.start();
  expect(existsSync(audit('next'))).toBe(false);
  expect(readFileSync(audit('audit-000000000000001.jsonl'), 'latin1')).toMatch(/\}\n$/);
}, 120_000);
