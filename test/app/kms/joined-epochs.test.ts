// What a replica learns with the keys of another.
import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { afterEach, expect, it } from 'vitest';
import { hasLeakMark } from '../../../src/kms/keys/leak-mark.ts';
import { readK256Key } from '../../../src/kms/store/key-files.ts';
import { testApp } from '../../support/development-kms.ts';
import { post, serving } from '../../support/kms/onboard-client.ts';
import { Replica } from '../../support/kms/replica.ts';
import { stopAll, unattended } from '../../support/kms/replicas.ts';
import type { ListedRoot } from '../../support/kms/rotation.ts';
import { portOf } from '../../support/recorded-kms.ts';

const APP = testApp('application');

afterEach(stopAll);

it.each([true, false])('a replica under an old policy serves no retired epoch, with persist = %s', async (persist) => {
  const source = await Replica.bootstrap([APP]);
  const next = await source.newest('CreateRootEpoch');
  await source.owner.register(next);
  const replica = source.sibling({ ...unattended(next.k256_pubkey, [source.url]), persist });
  await source.owner.activate(next);
  source.setAppEpoch(APP, 1);
  await source.epochs();
  await serving(await replica.start());
  await expect(replica.key(APP)).rejects.toThrow();
  expect(await replica.complaints()).toContainEqual(expect.stringMatching(/^failed .*from root epoch 1 to 0/));
  await replica.owner.activate(next);
  await serving(await replica.start());
  await expect(replica.key(APP)).rejects.toThrow('went back from app epoch 1 to 0');
  replica.policy = source.policy;
  expect(await replica.key(APP)).toEqual(await source.key(APP));
});

it('a replica that cannot keep the record stores no keys', async () => {
  const source = await Replica.bootstrap([APP]);
  const replica = source.sibling();
  const port = portOf(await replica.start());
  mkdirSync(`${replica.workspace.keys}/served-epochs.json`);
  const { body } = await post(port, 'Onboard', { source_url: source.url, domain: 'localhost' });
  expect(body['error']).toContain('served-epochs.json');
  expect(existsSync(`${replica.workspace.keys}/root-k256.key`)).toBe(false);
});

it('Onboard makes a root after a leak, answers the same request alike, and the root spreads', async () => {
  const source = await Replica.bootstrap([APP]);
  const replica = source.sibling();
  const port = portOf(await replica.start());
  const onboard = async (more: object) =>
    (await post(port, 'Onboard', { source_url: source.url, domain: 'localhost', ...more })).body;
  expect((await onboard({ leaked: true }))['error']).toContain('leaked needs rotate');

  const before = replica.policy;
  await replica.owner.register(await source.newest('CreateRootEpoch'));
  expect((await onboard({ rotate: true, leaked: true }))['error']).toContain(
    '[NEXT_ROOT_REGISTERED_AFTER_LEAK root_epoch=',
  );
  replica.policy = before;

  const made = await onboard({ rotate: true, leaked: true });
  expect(await onboard({ rotate: true, leaked: true })).toEqual(made);
  expect((await onboard({ rotate: true }))['error']).toContain('already been onboarded');
  await replica.owner.register(made as unknown as ListedRoot);
  await replica.start();
  const third = await replica.join();
  expect(hasLeakMark(await readK256Key(`${third.workspace.keys}/root-k256.key`, () => undefined))).toBe(true);
});

it('a joined replica checks both root keys at every start, and takes their hash as its pin', async () => {
  const source = await Replica.bootstrap([APP]);
  const { chain_hash: hash, k256_pubkey: key } = await source.newest();
  const replica = source.sibling({ expected_root: '11'.repeat(32) });
  const request = { source_url: source.url, domain: 'localhost', expected_k256_pubkey: key };
  const onboard = async () => (await post(portOf(await replica.start()), 'Onboard', request)).body;
  expect((await onboard())['error']).toContain('the source has keys of root');
  replica.core = { expected_root: hash };
  expect(await onboard()).toMatchObject({ k256_pubkey: key });
  // As after a join before 0.4, under a policy without roots.
  for (const name of ['bootstrap-info.json', 'served-epochs.json']) rmSync(replica.path('keys', name));
  await replica.start();
  expect(await replica.check()).not.toContain('expected_root');
  writeFileSync(replica.path('keys', 'root-k256.key'), Buffer.alloc(32, 1));
  await expect(replica.start()).rejects.toThrow('core.expected_root');
  replica.core = {};
  await expect(replica.start()).rejects.toThrow('the record of other root keys');
});
