// Changes of the record reach the disk and the peers' journal. `served-epochs.test.ts` has the refusals.
import { expect, it } from 'vitest';
import { NOTHING_SERVED, ServedEpochs } from '../../../src/kms/epochs/served-epochs.ts';
import { Keyring } from '../../../src/kms/keys/keyring.ts';
import { afterLeakAt, hashOf, rootsOf, servedOf } from '../../support/kms/held-roots.ts';

const [first, second] = [new Keyring(rootsOf('A'), 0), new Keyring(rootsOf('AB'), 1)];
const leakUpTo = (appEpoch: number, ...versions: string[]) => ({ appEpoch, versions });

it('the journal has every application on record, and then each change, also a rollback', async () => {
  const record = { ...NOTHING_SERVED, appEpochs: new Map([['raised', 1]]), leaks: new Map([['leaked', leakUpTo(0)]]) };
  const served = new ServedEpochs(record, servedOf('').disk);
  await served.rememberApps(first, [['leaked', { appEpoch: 0, leak: leakUpTo(1) }]]);
  await served.lowerApp('raised', 0, 0);
  expect(served.journal).toEqual(['raised', 'leaked', 'leaked', 'raised']);
  expect(served.leaks).toEqual(new Map([['leaked', leakUpTo(1)]]));
});

it('a failed write is a problem until the change is saved, and names its cause', async () => {
  const { served, disk } = servedOf('');
  disk.isFull = true;
  await expect(served.rememberRoot(second)).rejects.toMatchObject({ cause: { message: 'the disk is full' } });
  expect(served.problem).toBe('the disk is full');
  disk.isFull = false;
  await served.rememberRoot(second);
  expect(served.problem).toBeNull();
});

it('callers share a write, but a change that is made during it gets a write of its own', async () => {
  const { served, disk } = servedOf('');
  const raise = (appEpoch: number) => served.rememberApps(first, [['app', { appEpoch }]]);
  await Promise.all([raise(1), raise(1)]);
  expect(disk.saved).toHaveLength(1);
  const { save } = disk;
  let during: Promise<void> | undefined;
  disk.save = async (record) => {
    await save(record);
    during ??= raise(3);
  };
  await raise(2);
  await during;
  expect(disk.saved.map(({ appEpochs }) => appEpochs.get('app'))).toEqual([1, 2, 3]);
});

it('the end of a stay is written once, and no earlier stay takes it back', async () => {
  const { served, disk } = servedOf('');
  for (const oldest of [0, 1, 1, 0]) await served.rememberRoot(second, oldest);
  expect([served.oldestRootEpoch, disk.saved.map(({ oldestRootEpoch }) => oldestRootEpoch)]).toEqual([1, [0, 1]]);
  await served.lowerRoot(1, 0);
  expect(disk.saved.at(-1)).toMatchObject({ rootEpoch: 1, oldestRootEpoch: 0, rootHashes: ['A', 'AB'].map(hashOf) });
});

it('the first root is written once', async () => {
  const { served, disk } = servedOf('');
  for (const roots of [first, new Keyring(rootsOf('X'), 0)]) await served.rememberFirstRoot(roots);
  expect(disk.saved.map(({ rootHashes }) => rootHashes)).toEqual([[hashOf('A')]]);
});

it('a rollback can be confirmed only to a root that has not leaked', () => {
  const [{ served }, roots] = [servedOf('ABC'), new Keyring(afterLeakAt('ABC', 1), 2)];
  expect(served.rootRollback(roots, 0)).toMatch(/which has leaked \[ROOT_WENT_BACK_TO_LEAK\]$/);
  expect(served.rootRollback(roots, 1)).toContain('[ROOT_WENT_BACK root_epoch=1]');
});

it("a peer's versions are blocked only under the same recorded leak, and raise no epoch", async () => {
  const { served } = servedOf('');
  const own = { appEpoch: 2, leak: leakUpTo(1, 'own') };
  await served.rememberApps(first, [
    ['same', own],
    ['later', own],
  ]);
  await served.blockVersions(first, [
    ['same', { appEpoch: 9, leak: leakUpTo(1, 'theirs') }],
    ['later', { appEpoch: 9, leak: leakUpTo(2, 'theirs') }],
    ['unknown', { appEpoch: 9, leak: leakUpTo(1, 'theirs') }],
    ['no leak', { appEpoch: 9 }],
  ]);
  expect(['same', 'later', 'unknown', 'no leak'].map((appId) => served.recordOf(appId))).toEqual([
    { appEpoch: 2, leak: leakUpTo(1, 'theirs', 'own') },
    own,
    { appEpoch: 0 },
    { appEpoch: 0 },
  ]);
});

it('a rollback frees no version that a leak has blocked since an earlier rollback', async () => {
  const { served } = servedOf('');
  const record = (leak: ReturnType<typeof leakUpTo>) => served.rememberApps(first, [['app', { appEpoch: 2, leak }]]);
  await record(leakUpTo(0, 'forgotten'));
  await record(leakUpTo(1));
  await served.lowerApp('app', 2);
  await record(leakUpTo(1, 'stolen'));
  await served.lowerApp('app', 2, 0);
  expect(served.leaks.get('app')).toEqual(leakUpTo(0, 'stolen'));
});

it("the peers' leads are written when they change, and again after a failed write", async () => {
  const { served, disk } = servedOf('');
  const leads = [{ appId: 'app', appEpoch: 1, url: 'https://peer.example', journal: 'ab', rootEpoch: 0 }];
  await served.rememberPeers(first, []);
  expect(served.record.rootHashes).toEqual([]);
  disk.isFull = true;
  await expect(served.rememberPeers(first, leads)).rejects.toThrow('cannot be recorded');
  disk.isFull = false;
  for (const peers of [leads, leads, []]) await served.rememberPeers(first, peers);
  expect(disk.saved).toMatchObject([{ rootHashes: [hashOf('A')], peers: leads }, { peers: [] }]);
});

it('keeps the revisions of the eight policies that were recorded last', async () => {
  const { served, disk } = servedOf('');
  const sources = [...'abcdefghahi'];
  for (const [number, source] of sources.entries()) await served.rememberRevision(first, source, { number, hash: '' });
  const { rootHashes, policyRevisions = {} } = disk.saved.at(-1) ?? NOTHING_SERVED;
  expect(rootHashes).toEqual([hashOf('A')]);
  expect(Object.entries(policyRevisions).map(([source, { number }]) => `${source}${number}`)).toEqual(
    'c2 d3 e4 f5 g6 a8 h9 i10'.split(' '),
  );
});
