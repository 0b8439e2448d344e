import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { afterEach, expect, it } from 'vitest';
import { verifyAudit } from '../../../src/cli/audit/verify.ts';
import { reloadKms } from '../../../src/cli/kms/administer.ts';
import { listEpochs, rollBackEpoch } from '../../../src/cli/kms/epochs.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { testApp } from '../../support/development-kms.ts';
import { post, serving } from '../../support/kms/onboard-client.ts';
import { Replica, STANDALONE } from '../../support/kms/replica.ts';
import { stopAll } from '../../support/kms/replicas.ts';
import { portOf } from '../../support/recorded-kms.ts';
import { TlsClient } from '../../support/tls-client.ts';

const [APP, OTHER] = [testApp('remembered'), testApp('other')];
const RECORD = ['keys', 'served-epochs.json'];
const containing = (text: string): unknown => expect.stringContaining(text);

afterEach(stopAll);

function auditText(kms: Replica, ...folder: string[]): string {
  const directory = kms.path('keys', 'audit', ...folder);
  const names = readdirSync(directory).filter((name) => name.startsWith('audit-'));
  return names.map((name) => readFileSync(`${directory}/${name}`, 'latin1').replace(/\0+$/, '')).join('');
}

it("yesterday's policy file releases nothing until a rollback, and epoch 1 keeps its key", async () => {
  const kms = await Replica.bootstrap([APP]);
  const [yesterday, first] = [kms.policy, await kms.key(APP)];
  expect(existsSync(kms.path(...RECORD))).toBe(false);
  const root = await kms.rotate();
  const second = await kms.key(APP);
  await expect(rollBackEpoch(kms.call, { rootEpoch: 0 })).rejects.toThrow('[ROOT_EPOCH_NOT_NAMED]');

  kms.policy = yesterday;
  expect(await reloadKms(kms.call)).toMatchObject({ status: 1 });
  await kms.kill();
  const advice = 'to 0, so this KMS releases nothing [ROOT_WENT_BACK root_epoch=0]';
  expect(await kms.check()).toMatch(/^failed .*went back/);
  await kms.start();
  expect(await kms.complaints()).toContainEqual(containing('failed the policy went back to a retired root'));
  await expect(kms.key(APP)).rejects.toThrow();
  expect(await listEpochs(kms.call)).toMatchObject({ status: 1, text: expect.arrayContaining([containing(advice)]) });
  await expect(kms.epochs('CreateRootEpoch', { replace: true })).rejects.toThrow(advice);
  const diagnostics = [{ code: 'ROOT_WENT_BACK', facts: [{ name: 'root_epoch', value: '0' }] }];
  expect(await kms.epochs()).toMatchObject({ diagnostics });
  expect(await kms.call('Reload')).toMatchObject({ diagnostics });
  expect(await kms.call('GetStatus')).toMatchObject({
    checks: expect.arrayContaining([expect.objectContaining({ diagnostics })]),
  });

  expect(await rollBackEpoch(kms.call, { rootEpoch: 0 })).toMatchObject({ status: 0 });
  expect(auditText(kms, 'epoch-1')).toMatch(/"event":"rollback","peer":"[^"]*","from":1,"to":0/);
  expect(await kms.key(APP)).toEqual(first);
  await kms.start();
  expect([await kms.key(APP), await kms.complaints()]).toEqual([first, []]);
  expect(await kms.newest('CreateRootEpoch')).toMatchObject({ k256_pubkey: root.k256_pubkey, state: 'served' });
  await expect(kms.epochs('CreateRootEpoch', { replace: true })).rejects.toThrow('never names a second key');
  await expect(kms.epochs('DiscardRootEpoch')).rejects.toThrow('has been activated');

  await kms.rotate();
  expect(await kms.key(APP)).toEqual(second);
  // The same without a restart, while the log of epoch 0 is still open.
  kms.policy = yesterday;
  await rollBackEpoch(kms.call, { rootEpoch: 0 });
  expect(await kms.key(APP)).toEqual(first);
  await kms.stop();
  const lines: string[] = [];
  const out = (line: string): void => void lines.push(line);
  const output = { out, err: out, write: () => undefined, isTerminal: false };
  const options = { root: [], checkpoint: [], partial: false, json: false };
  expect(await verifyAudit(kms.path('keys', 'audit'), options, output), lines.join('\n')).toBe(0);
}, 120_000);

it('a directory that was rotated without a record is recognised by its audit log', async () => {
  const kms = await Replica.bootstrap([APP]);
  const yesterday = kms.policy;
  await kms.rotate();
  await kms.stop();
  rmSync(kms.path(...RECORD));
  kms.policy = yesterday;
  await kms.start();
  expect(await kms.newest()).toMatchObject({ epoch: 1, state: 'served' });
  await expect(kms.key(APP)).rejects.toThrow();
  expect(JSON.parse(readFileSync(kms.path(...RECORD), 'utf8'))).toMatchObject({ version: 1, rootEpoch: 1 });

  // It needs no policy to start, and says why it is not ready.
  kms.policy = '{';
  await kms.start();
  const client = new TlsClient(portOf(kms.app));
  expect([(await client.get('/health')).status, (await client.get('/ready')).status]).toEqual([200, 503]);
  client.close();
}, 120_000);

it('a replica refuses a second root for an epoch that it has served', async () => {
  const a = await Replica.bootstrap([APP]);
  const b = await a.join({ audit: { peers: [] } });
  await a.rotate();
  await b.rotate();
  a.policy = b.policy;
  await expect(a.epochs('FetchRootEpochs', { source_url: b.url })).rejects.toThrow('cannot be replaced');
  await a.start();
  expect((await a.epochs()).problems).toContainEqual(containing('never names a second key'));
  await expect(a.key(APP)).rejects.toThrow();
}, 120_000);

it('a replica that never served a root learns from its peer that the number is taken', async () => {
  const a = await Replica.bootstrap([APP]);
  const [yesterday, b] = [a.policy, await a.join()];
  await b.epochs('CreateRootEpoch');
  const { k256_pubkey: root } = await a.rotate();
  a.policy = yesterday;
  await rollBackEpoch(a.call, { rootEpoch: 0 });
  const says = `has served root ${root} as epoch 1`;
  expect((await b.epochs()).problems).toEqual([containing(says)]);
  expect((await b.epochs('DiscardRootEpoch')).problems).toEqual([]);
  await expect(b.epochs('CreateRootEpoch')).rejects.toThrow(says);
  const { url } = a;
  await a.stop();
  expect((await b.epochs()).notes).toEqual([containing(`${url} gave no answer`)]);
}, 120_000);

it('replicas that join after a rollback, also through each other, make no second root for the served epoch', async () => {
  const a = await Replica.bootstrap([APP], { audit: { peers: [] } });
  const yesterday = a.policy;
  await a.rotate();
  const [today, key] = [a.policy, await a.key(APP)];
  a.policy = yesterday;
  await rollBackEpoch(a.call, { rootEpoch: 0 });

  const rotating = portOf(await a.sibling().start());
  const refused = await post(rotating, 'Onboard', { source_url: a.url, domain: 'localhost', rotate: true });
  expect(refused).toMatchObject({ status: 400, body: { error: containing('the source has served root epoch 1') } });

  const c = await (await a.join()).join();
  await c.start();
  await expect(c.epochs('CreateRootEpoch')).rejects.toThrow('another root has been served as epoch 1');
  expect(await c.key(APP)).toMatchObject({ rootEpoch: 0 });
  a.policy = c.policy = today;
  await a.epochs();
  await c.epochs('FetchRootEpochs', { source_url: a.url });
  expect(await c.key(APP)).toEqual(key);
}, 120_000);

it('a replica that an application never called refuses its retired epoch too', async () => {
  const kms = await Replica.bootstrap([APP]);
  const yesterday = kms.policy;
  kms.setAppEpoch(APP, 3);
  await expect.poll(() => existsSync(kms.path(...RECORD)), { timeout: 30_000 }).toBe(true);
  kms.policy = yesterday;
  await expect(kms.key(APP)).rejects.toThrow('went back from app epoch 3 to 0');
}, 120_000);

it('a retired root that is not the served one is named, and stops the start', async () => {
  const kms = await Replica.bootstrap([APP]);
  await kms.rotate();
  await kms.rotate();
  await kms.stop();
  writeFileSync(kms.path('keys', 'epochs', '1', 'root-k256.key'), Buffer.alloc(32, 7));
  await expect(kms.start()).rejects.toThrow('epochs/1/ in the key directory does not hold the root');
}, 120_000);

it('a foreign key in the current root of a rotated directory stops the start', async () => {
  const kms = await Replica.bootstrap([APP]);
  await kms.rotate();
  writeFileSync(kms.path('keys', 'root-k256.key'), Buffer.alloc(32, 7));
  await expect(kms.start()).rejects.toThrow('root-k256.key is of another root');
});

it.each([
  ['a replica without a record', false, ['root-ca.key', 'root-ca.crt']],
  ['a replica without a record', false, ['root-k256.key']],
  ['a keyring', true, ['root-ca.key', 'root-ca.crt']],
  ['a keyring', true, ['root-k256.key']],
  ['a keyring without a record', true, ['root-ca.key', 'root-ca.crt']],
  ['a keyring without a record', true, ['root-k256.key']],
])('so does a foreign key in %s (%s, %j), until the right one is back', async (layout, isKeyring, names) => {
  const [kms, other] = [new Replica({ core: { ...STANDALONE } }), await Replica.start({ core: STANDALONE })];
  if (isKeyring) kms.core['keyring_dir'] = kms.path('ring');
  await kms.start();
  await kms.stop();
  if (layout.includes('without')) rmSync(kms.path(isKeyring ? 'ring' : 'keys', 'bootstrap-info.json'));
  const pathOf = (name: string): string => (isKeyring ? kms.path('ring', 'epochs', '0', name) : kms.path('keys', name));
  const right = names.map((name) => [pathOf(name), readFileSync(pathOf(name))] as const);
  for (const name of names) writeFileSync(pathOf(name), readFileSync(other.path('keys', name)));
  expect(await kms.check().catch(String)).toContain(`${names[0]} is of another root`);
  await expect(kms.start()).rejects.toThrow(`${names[0]} is of another root`);
  for (const [path, content] of right) writeFileSync(path, content);
  await kms.start();
});

it('an app epoch does not go back, also after a restart, and other applications are served', async () => {
  const kms = await Replica.bootstrap([APP, OTHER]);
  const [yesterday, first, appId] = [kms.policy, await kms.key(APP), hex(APP.appId)];
  kms.setAppEpoch(APP, 1);
  expect(await kms.key(APP)).toMatchObject({ appEpoch: 1 });
  await expect(rollBackEpoch(kms.call, { appId, appEpoch: 0 })).rejects.toThrow('[APP_EPOCH_NOT_NAMED]');
  kms.policy = yesterday;
  const advice = `[APP_EPOCH_WENT_BACK app_id=${appId} app_epoch=0]`;
  expect(await reloadKms(kms.call)).toMatchObject({ status: 1, text: expect.arrayContaining([containing(advice)]) });
  await kms.kill();
  expect(await kms.check()).toMatch(/^failed .*went back from app epoch 1 to 0/);
  await kms.start();
  expect(await kms.complaints()).toEqual([expect.stringMatching(/^warning .*went back from app epoch 1 to 0/)]);
  for (const epochs of [{}, { app_epoch: 0 }])
    await expect(kms.key(APP, epochs)).rejects.toThrow('went back from app epoch 1 to 0');
  expect(await kms.key(OTHER)).toMatchObject({ appEpoch: 0 });
  const client = new TlsClient(portOf(kms.app));
  expect((await client.call('GetSealedEnvPubKey', { app_id: appId })).json()).toMatchObject({ app_epoch: 1 });
  client.close();

  await expect(rollBackEpoch(kms.call, { appId, rootEpoch: 0 })).rejects.toThrow('name either');
  await expect(kms.epochs('RollBackEpoch', { app_id: appId })).rejects.toThrow('name either');
  expect(await rollBackEpoch(kms.call, { appId, appEpoch: 0 })).toMatchObject({ status: 0 });
  expect(auditText(kms)).toContain(`"appId":"${appId}","from":1,"to":0`);
  await kms.start();
  expect([await kms.key(APP), await kms.complaints()]).toEqual([first, []]);
}, 120_000);

it('no key of a new epoch leaves before it is on record', async () => {
  const kms = await Replica.bootstrap([APP, OTHER]);
  // Nothing can be renamed over a folder.
  mkdirSync(kms.path(...RECORD));
  kms.setAppEpoch(APP, 1);
  await expect(kms.key(APP)).rejects.toThrow('cannot be recorded');
  expect(await kms.complaints()).toEqual([containing('warning a new epoch cannot be recorded')]);
  expect(await kms.key(OTHER)).toMatchObject({ appEpoch: 0 });
  await kms.rotate();
  await expect(kms.key(OTHER)).rejects.toThrow();
  rmSync(kms.path(...RECORD), { recursive: true });
  await expect.poll(() => kms.key(APP).catch(String), { timeout: 30_000 }).toMatchObject({ rootEpoch: 1, appEpoch: 1 });
  expect(JSON.parse(readFileSync(kms.path(...RECORD), 'utf8'))).toMatchObject({
    rootEpoch: 1,
    appEpochs: { [hex(APP.appId)]: 1 },
  });
}, 120_000);

it('replicas with different policy files say so, and the one that is behind makes no root', async () => {
  const a = await Replica.bootstrap([APP]);
  const b = await a.join();
  a.setAppEpoch(APP, 1);
  await b.key(APP);
  expect((await b.epochs()).problems).toEqual([
    containing(`serves app epoch 1 of ${hex(APP.appId)}, but this KMS serves app epoch 0`),
  ]);

  await b.stop();
  await a.rotate();
  await b.start();
  const says = `${a.url} serves root epoch 1, but this KMS serves root epoch 0`;
  await expect
    .poll(() => b.complaints(), { timeout: 30_000 })
    .toEqual([containing(`warning replicas disagree about epochs: ${says}`)]);
  expect(await listEpochs(b.call)).toMatchObject({ status: 1, text: expect.arrayContaining([containing(says)]) });
  await expect(b.epochs('CreateRootEpoch')).rejects.toThrow('root epoch 1 is in use already');
  b.policy = a.policy;
  await expect.poll(() => b.key(APP).catch(String), { timeout: 30_000 }).toMatchObject({ rootEpoch: 1 });
  expect((await b.epochs()).problems).toEqual([]);
  expect([await b.key(APP), await b.complaints()]).toEqual([await a.key(APP), []]);
}, 120_000);

it('a replica that keeps its keys in memory remembers in its audit directory, or says that it cannot', async () => {
  const a = await Replica.bootstrap([APP]);
  const before = a.policy;
  a.setAppEpoch(APP, 1);
  const b = await a.join({ persist: false, audit: { directory: a.path('of-b') } });
  await b.key(APP);
  b.policy = before;
  await serving(await b.start());
  await expect(b.key(APP)).rejects.toThrow('went back');
  b.core['audit'] = { insecure_no_disk: true };
  b.policy = a.policy;
  await serving(await b.start());
  await b.key(APP);
  expect((await b.epochs()).notes).toEqual([containing('a restart makes it forget')]);
}, 120_000);
