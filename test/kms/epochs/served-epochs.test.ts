import { expect, it } from 'vitest';
import { hashesOf, Keyring } from '../../../src/kms/keys/keyring.ts';
import { hashOf, rootsOf, servedOf } from '../../support/kms/held-roots.ts';

const serving = (letters: string) => new Keyring(rootsOf(letters), letters.length - 1);
const recordOf = (rootEpoch: number, roots: string[], apps = {}) => ({
  rootEpoch,
  oldestRootEpoch: 0,
  rootHashes: roots.map(hashOf),
  appEpochs: new Map(Object.entries(apps)),
  leaks: new Map(),
});

it('writes a later root once, and nothing for the first', async () => {
  const { served, disk } = servedOf('');
  await served.rememberRoot(serving('A'));
  expect(disk.saved).toEqual([]);
  for (let call = 0; call < 2; call++) await served.rememberRoot(serving('AB'));
  await served.rememberRoot(serving('ABC'));
  expect(disk.saved).toEqual([recordOf(1, ['A', 'AB']), recordOf(2, ['A', 'AB', 'ABC'])]);
});

it.each([
  ['AB', 'A', 'went back'],
  ['AB', 'AX', 'second key'],
  ['AB', 'AXC', 'second key'],
  ['A|BC', 'AX', 'second key'],
  ['A', 'X', 'second key'],
])('after %s it refuses to serve %s', async (before, now, reason) => {
  const { served, disk } = servedOf(before);
  await expect(served.rememberRoot(serving(now))).rejects.toThrow(reason);
  expect(disk.saved).toEqual([]);
});

it('still knows the later roots when it goes forward again after a rollback', async () => {
  const { served, disk } = servedOf('A|BC');
  await served.rememberRoot(serving('AB'));
  await served.rememberApps(serving('AB'), [['app', { appEpoch: 1 }]]);
  expect(disk.saved.at(-1)).toEqual(recordOf(1, ['A', 'AB', 'ABC'], { app: 1 }));
});

it.each([
  ['', 'AB', 1],
  ['AB', 'ABC', 2],
  ['AB', 'AXC', 1],
  // The audit log still shows the epoch that an administrator went back from.
  ['A|B', 'AB', 0],
  ['ABC', 'AB', 2],
])('with a record of "%s", an audit log of %s makes epoch %i the lowest', (before, logged, lowest) => {
  const { served } = servedOf(before);
  served.adopt(hashesOf(rootsOf(logged)), logged.length - 1);
  expect(served.rootEpoch).toBe(lowest);
});

it('tells a joining replica of its roots only after a rollback', () => {
  expect(servedOf('AB').served.hashesAfterRollback).toEqual([]);
  expect(servedOf('A|B').served.hashesAfterRollback).toEqual(['A', 'AB'].map(hashOf));
});

it.each([
  ['ABC', 'ABC', null],
  ['ABC', 'XBC', 0],
  ['ABC', 'AXC', 1],
  ['AB', 'AXC', 1],
  // The newest root, and those that it went back from, are compared with the registry, and can be fetched.
  ['ABC', 'ABX', null],
  ['A|BC', 'AXC', null],
])('after %s, a key directory with the roots %s has a damaged folder: %s', (before, held, epoch) => {
  const found = servedOf(before).served.damage(hashesOf(rootsOf(held)), held.length - 1);
  expect(found).toEqual(epoch === null ? null : expect.stringContaining(`epochs/${epoch}/`));
});

it('names the first root in the record of an application, and writes only a later epoch', async () => {
  const { served, disk } = servedOf('');
  for (const epoch of [2, 2, 1]) await served.rememberApps(serving('A'), [['app', { appEpoch: epoch }]]);
  expect(disk.saved).toEqual([recordOf(0, ['A'], { app: 2 })]);
});

it('a rollback changes one epoch, and only once it is on the disk', async () => {
  const { served, disk } = servedOf('AB', { one: 2, other: 1 });
  disk.isFull = true;
  await expect(served.lowerRoot(0)).rejects.toThrow('full');
  await expect(served.lowerApp('one', 1)).rejects.toThrow('full');
  expect([served.rootEpoch, served.appEpochs.get('one')]).toEqual([1, 2]);
  disk.isFull = false;
  void served.lowerRoot(0);
  void served.lowerApp('one', 1);
  void served.lowerApp('other', 0);
  await served.settled();
  expect(disk.saved.at(-1)).toEqual(recordOf(0, ['A', 'AB'], { one: 1 }));
});

it('a full disk refuses nothing when a stay ends, but the first key after the mark of a leak', async () => {
  const leak = { appEpoch: 0, versions: [] };
  const { served, disk } = servedOf('');
  await served.rememberRoot(serving('AB'));
  await served.rememberApps(serving('AB'), [['app', { appEpoch: 1 }]]);
  disk.isFull = true;
  await served.rememberRoot(serving('AB'), 1);
  expect([served.oldestRootEpoch, served.problem]).toEqual([1, null]);
  await expect(served.rememberApps(serving('AB'), [['app', { appEpoch: 1, leak }]])).rejects.toThrow(
    'cannot be recorded',
  );
  disk.isFull = false;
  await served.rememberApps(serving('AB'), [['app', { appEpoch: 1, leak }]]);
  expect(disk.saved.at(-1)).toMatchObject({ oldestRootEpoch: 1, leaks: new Map([['app', leak]]) });
});

it.each([
  [1, { appEpoch: 1, versions: ['old', 'new'] }],
  [0, { appEpoch: 0, versions: ['old'] }],
  [undefined, undefined],
])('a rollback under a policy with the mark %s leaves the leak %j', async (marked, left) => {
  const { served } = servedOf('');
  await served.rememberApps(serving('A'), [['app', { appEpoch: 3, leak: { appEpoch: 1, versions: ['old', 'new'] } }]]);
  await served.lowerApp('app', 2, marked, ['new']);
  expect(served.leaks.get('app')).toEqual(left);
});

it('a false alarm that is taken back leaves the versions of the leak before it, whichever replica served them', async () => {
  const { served } = servedOf('');
  const mark = (appEpoch: number, name: string) =>
    served.rememberApps(serving('A'), [['app', { appEpoch: appEpoch + 1, leak: { appEpoch, versions: [name] } }]]);
  await mark(0, 'stolen');
  for (const honest of ['first', 'second']) {
    await mark(1, honest);
    await mark(1, 'from a peer');
    await served.lowerApp('app', 1, 0);
    expect(served.leaks.get('app')).toEqual({ appEpoch: 0, versions: ['stolen'] });
  }
});
