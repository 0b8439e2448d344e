import { setTimeout as delay } from 'node:timers/promises';
import { existsSync, readFileSync } from 'node:fs';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { afterEach, expect, it, onTestFinished } from 'vitest';
import { fetchSealingKey } from '../../../src/client/sealing-key.ts';
import { fetchTokenKeys } from '../../../src/client/token-keys.ts';
import { createEpoch, rollBackEpoch } from '../../../src/cli/kms/epochs.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { attestedClient, machineOf, NOW, testApp } from '../../support/development-kms.ts';
import { Replica } from '../../support/kms/replica.ts';
import { stopAll } from '../../support/kms/replicas.ts';
import { PolicyService } from '../../support/policy-service.ts';
import { PUBLIC_ANSWER_MS } from '../../../src/kms/self/self-authorization.ts';

const APP = testApp('compared');
const RECORD = ['keys', 'served-epochs.json'];
const containing = (text: string): unknown => expect.stringContaining(text);

afterEach(stopAll);

/** Two replicas of one policy service, which names app epoch 1. The second has the first as its peer. */
async function underOneService() {
  const first = await Replica.bootstrap([APP]);
  const [second, service] = [await first.join(), new PolicyService()];
  Object.assign(service, { rootEpochHash: (await first.newest()).chain_hash, appEpoch: 1 });
  first.core = { auth_api: { type: 'webhook', webhook: { url: await service.start() } } };
  onTestFinished(() => service.stop());
  await first.start();
  second.core = { ...first.core, audit: { peers: [first.url] } };
  await second.start();
  return { first, second, service };
}

it('with a policy service, a replica refuses an app epoch that its peer has left, until the rollback there', async () => {
  const { first, second, service } = await underOneService();
  await second.stop();
  await first.key(APP);
  service.appEpoch = 0;
  await second.start();
  const listed = () => first.epochs().then(({ problems }) => problems);
  await expect.poll(listed, { timeout: 30_000 }).toEqual([containing('went back from app epoch 1 to 0')]);
  await expect(second.key(APP)).rejects.toThrow('app epoch 1, which another replica has served');
  const pin = Buffer.from((await second.newest()).ca_pubkey, 'hex');
  const seal = (legacy: boolean) => fetchSealingKey(second.url, pin, { appId: APP.appId, legacy, now: NOW });
  await expect(seal(false)).rejects.toThrow('another replica has served a later app epoch');
  await expect(seal(true)).rejects.toThrow('its app epoch was raised');
  await rollBackEpoch(first.call, { appId: hex(APP.appId), appEpoch: 0 });
  await expect
    .poll(() => second.key(APP).catch(String), { timeout: 30_000, interval: 500 })
    .toMatchObject({ appEpoch: 0 });
  expect([await seal(false), await seal(true)]).toMatchObject([{ epochs: { appEpoch: 0 } }, { epochs: null }]);
}, 120_000);

it('with a policy service, a replica has its peer record an app epoch that it serves', async () => {
  const { first: b, second: a, service } = await underOneService();
  expect(await a.key(APP)).toMatchObject({ appEpoch: 1 });
  await expect.poll(() => existsSync(b.path(...RECORD)), { timeout: 30_000 }).toBe(true);
  service.appEpoch = 0;
  await expect(b.key(APP)).rejects.toThrow('went back from app epoch 1 to 0');
}, 120_000);

it('a replica that was down during a rotation and its undoing says that its peer is ahead', async () => {
  const a = await Replica.bootstrap([APP]);
  const [yesterday, b] = [a.policy, await a.join()];
  await b.stop();
  await a.rotate();
  a.policy = yesterday;
  await expect(a.key(APP)).rejects.toThrow();
  await b.start();
  expect((await b.epochs()).problems).toEqual([containing('serves root epoch 1, but this KMS serves root epoch 0')]);
}, 120_000);

it('an idle replica records an app epoch that its peer has served', async () => {
  const { first, second, service } = await underOneService();
  await first.key(APP);
  const record = () => readFileSync(second.path(...RECORD), 'utf8');
  await expect.poll(record, { timeout: 30_000 }).toContain(hex(APP.appId));
  await first.stop();
  service.appEpoch = 0;
  await second.start();
  await expect(second.key(APP)).rejects.toThrow('went back from app epoch 1 to 0');
}, 120_000);

it('a replica that was down refuses a whole boot storm under an old policy, also once its peer is silent', async () => {
  const { first, second, service } = await underOneService();
  const apps = Array.from({ length: 64 }, (_, at) => testApp(`storm-${at}`));
  await second.stop();
  await Promise.all(apps.map((app) => first.key(app)));
  service.appEpoch = 0;
  await second.start();
  const answers = await Promise.all(apps.map((app) => second.key(app).catch(String)));
  expect(answers).toEqual(apps.map(() => containing('another replica has served')));
  const { url } = first;
  await first.stop();
  const { notes, problems } = await second.epochs();
  expect(notes).toContainEqual(containing(`${url} gave no answer`));
  expect(problems).toContainEqual(containing(`${url} has reported a later app epoch`));
  await expect(second.key(testApp('storm-0'))).rejects.toThrow('another replica has served');
  expect(await second.key(APP)).toMatchObject({ appEpoch: 0 });

  await second.start();
  await expect(second.key(testApp('storm-0'))).rejects.toThrow('another replica has served');
  second.core = first.core;
  await second.start();
  const listed = async () => (await second.epochs()).problems;
  await expect.poll(listed, { timeout: 30_000 }).toContainEqual(containing(`${url} has reported a later app epoch`));
  await rollBackEpoch(second.call, { appId: hex(testApp('storm-0').appId), appEpoch: 0 });
  await second.start();
  expect(await second.key(testApp('storm-0'))).toMatchObject({ appEpoch: 0 });
  await expect(second.key(testApp('storm-1'))).rejects.toThrow('another replica has served');
}, 120_000);

it('a replica is not ready before it has tried a peer that hangs, and then serves and counts it', async () => {
  const hung = createServer((socket) => socket.on('error', () => {}).resume()).listen(0, '127.0.0.1');
  await once(hung, 'listening');
  onTestFinished(() => void hung.close());
  const url = `https://127.0.0.1:${(hung.address() as AddressInfo).port}`;
  const kms = await Replica.bootstrap([APP]);
  kms.core = { audit: { peers: [url] } };
  await kms.start();
  const client = await attestedClient(kms.port, machineOf(APP));
  onTestFinished(() => client.close());
  expect((await client.get('/ready')).status).toBe(503);
  expect(await kms.key(APP)).toMatchObject({ appEpoch: 0 });
  expect((await client.get('/ready')).status).toBe(200);
  const metrics = (await client.get('/metrics')).body.toString();
  expect(metrics).toContain(`dstack_kms_peer_compared{peer="${url}"} 0`);
  expect(metrics).toMatch(/dstack_kms_peer_unanswered_total\S+ [1-9]/);
}, 120_000);

it('an application that a policy service has dropped is no problem, and stays on record', async () => {
  const { first, service } = await underOneService();
  await first.key(APP);
  service.knowsApps = false;
  expect((await first.epochs()).problems).toEqual([]);
  Object.assign(service, { knowsApps: true, appEpoch: 0 });
  await expect(first.key(APP)).rejects.toThrow('went back from app epoch 1 to 0');
}, 120_000);

it('replicas agree about an application that their policy has dropped', async () => {
  const a = await Replica.bootstrap([APP]);
  const b = await a.join();
  for (const replica of [a, b]) replica.setAppEpoch(APP, 1);
  for (const replica of [a, b]) await replica.key(APP);
  a.policy = b.policy = JSON.stringify({ ...JSON.parse(a.policy), apps: {} });
  expect((await b.epochs()).problems).toEqual([]);
}, 120_000);

it('a replica that lacks the registered root is named before the activation, and is told to fetch it after', async () => {
  const lacking = await Replica.bootstrap([APP], { identity: { issuer: 'https://id.example.com' } });
  const [first, maker] = [await lacking.newest(), await lacking.join()];
  const next = await maker.newest('CreateRootEpoch');
  for (const { owner } of [maker, lacking]) await owner.register(next);
  expect((await maker.epochs()).problems).toContainEqual(containing(`${lacking.url} lacks the registered root`));
  expect((await createEpoch(maker.call, false)).text.join('\n')).toContain(`\n${lacking.url} lacks`);
  // Public calls reuse the policy's answer for a second.
  await delay(PUBLIC_ANSWER_MS + 50);
  await expect(fetchTokenKeys(lacking.url, Buffer.from(first.ca_pubkey, 'hex'))).rejects.toThrow(
    'lacks the registered',
  );

  for (const { owner } of [maker, lacking]) await owner.activate(next);
  expect((await maker.epochs()).problems).toEqual([containing('That replica lacks the later root')]);
  lacking.core = { audit: { peers: [maker.url] } };
  await lacking.start();
  const said = [...(await lacking.epochs()).problems, ...(await lacking.complaints())].join('\n');
  expect(said).toContain('This KMS lacks the later root');
  expect(said).not.toMatch(/rollback|policy does not allow/);
}, 120_000);
