import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { afterEach, expect, it } from 'vitest';
import { saveBackup } from '../../../src/cli/kms/backup/save.ts';
import { discardEpoch } from '../../../src/cli/kms/epochs.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { testApp } from '../../support/development-kms.ts';
import { Replica } from '../../support/kms/replica.ts';
import { stopAll } from '../../support/kms/replicas.ts';
import { chainGovernance } from '../../support/kms/rotation.ts';

const APP = testApp('registered');
const containing = (text: string): unknown => expect.stringContaining(text);
const SOON = { timeout: 30_000, interval: 200 };

afterEach(stopAll);

it('a root that a chain has not confirmed yet is pending, and is neither replaced nor discarded', async () => {
  const kms = await Replica.bootstrap([APP]);
  const owner = await chainGovernance(kms.workspace.policyFile, APP);
  const first = await kms.newest();
  await owner.register(first);
  const { chain: settings } = owner.authApi as { chain: { rpc_urls: [string] } };
  const mine = { jsonrpc: '2.0', id: 1, method: 'anvil_mine', params: ['0x18', '0x0'] };
  const confirm = () =>
    fetch(settings.rpc_urls[0], {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(mine),
    });
  await confirm();
  kms.core = { auth_api: { type: 'chain', chain: { ...settings, confirmations: 24 } } };
  await kms.start();

  // Its transaction is on the way, and in no block, when it is replaced.
  const sent = await kms.newest('CreateRootEpoch');
  await kms.epochs('CreateRootEpoch', { replace: true });
  await owner.register(sent);
  await expect.poll(() => kms.newest(), SOON).toEqual({ ...sent, state: 'pending' });
  await expect(kms.epochs('CreateRootEpoch', { replace: true })).rejects.toThrow('has not confirmed that yet');
  await expect(kms.epochs('DiscardRootEpoch')).rejects.toThrow('[ROOT_STILL_REGISTERED root_epoch=');
  await confirm();
  await expect.poll(() => kms.newest(), SOON).toEqual({ ...sent, state: 'registered' });
  expect(await kms.check()).toBe('ok has root keys');
}, 120_000);

it('a root that was set aside and then activated is brought back without a command', async () => {
  const kms = await Replica.bootstrap([APP]);
  const root = await kms.newest('CreateRootEpoch');
  await kms.epochs('CreateRootEpoch', { replace: true });
  await kms.stop();
  await kms.owner.register(root);
  await kms.owner.activate(root);
  expect(await kms.check()).toMatch(/^warning .*is in replaced\//);
  await kms.start();
  await expect.poll(() => kms.key(APP).catch(String), SOON).toMatchObject({ rootEpoch: 1 });
  expect(await kms.newest()).toEqual({ ...root, state: 'current' });
}, 120_000);

it('discarding a root that was never registered gives back the files that a KMS without epochs reads', async () => {
  const kms = await Replica.bootstrap([APP]);
  const files = () =>
    readdirSync(kms.workspace.keys)
      .filter((name) => name !== 'replaced')
      .map((name) => (/^(root|bootstrap)/.test(name) ? `${name} ${hex(readFileSync(kms.path('keys', name)))}` : name));
  const [before, key, registered] = [files(), await kms.key(APP), kms.policy];
  const withoutEpochs = JSON.stringify({ ...JSON.parse(registered), rootEpochs: undefined });
  await expect(discardEpoch(kms.call)).rejects.toThrow('no root is pending');
  await kms.owner.register(await kms.newest('CreateRootEpoch'));
  await expect(discardEpoch(kms.call)).rejects.toThrow('[ROOT_STILL_REGISTERED root_epoch=');

  kms.policy = withoutEpochs;
  expect(await kms.check()).toMatch(/^failed .*the root keys were rotated.*dstack kms epochs discard/);
  expect(await discardEpoch(kms.call)).toMatchObject({ status: 0 });
  expect(files()).toEqual(before);
  expect(existsSync(kms.path('keys', 'audit', 'epoch-1'))).toBe(false);
  expect(await kms.check()).toBe('ok has root keys');
  await kms.start();
  expect(await kms.key(APP)).toEqual(key);
}, 120_000);

it('a backup is refused without the registered root, and marked with an unregistered one', async () => {
  const holder = async (name: string) => ({
    name,
    recipient: await identityToRecipient(await generateX25519Identity()),
  });
  const a = await Replica.bootstrap([APP], {
    backup: { threshold: 2, holders: [await holder('a'), await holder('b')] },
  });
  const b = await a.join({ keyring_dir: a.path('keyring-of-b') });
  b.core['join'] = [];
  await b.start();
  const root = await a.newest('CreateRootEpoch');
  await b.epochs('CreateRootEpoch');
  expect(await saveBackup(b.call, b.path('early.json'))).toMatchObject({
    status: 1,
    text: expect.arrayContaining([containing('PROBLEM: root epoch 1 is not registered')]),
  });
  await b.owner.register(root);
  await a.owner.register(root);
  await expect(saveBackup(b.call, b.path('late.json'))).rejects.toThrow('lacks the registered root of epoch 1');
  expect(existsSync(b.path('late.json'))).toBe(false);
  expect(await b.check()).toMatch(/^failed .*lacks the registered root of epoch 1/);

  expect((await b.epochs('FetchRootEpochs', { source_url: a.url })).notes).toContainEqual(
    containing('Root epoch 1 is in no backup'),
  );
  expect((await saveBackup(b.call, b.path('late.json'))).status).toBeUndefined();
  expect((await b.epochs()).notes).toContainEqual(containing('Root epoch 1 is in a backup'));
}, 120_000);

it('the ninth rotation names the applications that it would lock out', async () => {
  const kms = await Replica.bootstrap([APP], { audit: { segment_mib: 1 } });
  await kms.rotate();
  await kms.key(APP, { root_epoch: 0 });
  for (let epoch = 2; epoch <= 8; epoch++) await kms.rotate();
  expect(await kms.epochs('CreateRootEpoch')).toMatchObject({
    problems: [
      containing(
        `locks out applications that pin root epoch 0, since a pin works for only 8 later epochs. The audit log shows that ${hex(APP.appId)} pinned that root`,
      ),
    ],
    notes: expect.arrayContaining([containing('clients that pin root epoch 0 cannot connect')]),
  });
  expect(await kms.complaints()).toEqual([containing('warning the next root cannot be activated safely')]);
  await kms.key(APP);
  expect((await kms.epochs()).problems).toEqual([]);
}, 120_000);
