import { expect, it } from 'vitest';
import { type AppAuthorizer, appEpochsBy } from '../../../src/kms/authorization/app-authorizer.ts';
import type { PeerRecords } from '../../../src/kms/epochs/epoch-guard.ts';
import { Keyring } from '../../../src/kms/keys/keyring.ts';
import { createDevPolicy } from '../../../src/kms/policy/kms-policy.ts';
import { MACHINE } from '../../support/chain/machines.ts';
import { AS_SERVICE, asFile, registryOf, rootsOf, servedOf } from '../../support/kms/held-roots.ts';
import { guardedPolicy } from '../../../src/kms/epochs/release-policy.ts';
import { guardsOf } from '../../support/kms/guards.ts';
import { PolicyError } from '../../../src/lib/errors/policy-error.ts';

/** A KMS that has served epoch 2 of `app`. Its policy names the app epochs of `answers` in turn, and then the last. */
function guarded(answers: number[], more: Partial<AppAuthorizer> = {}, isChain = false, peers?: PeerRecords) {
  const { served, disk } = servedOf('A', { app: 2 });
  const appEpoch = async () => (answers.length > 1 ? answers.shift() : answers[0]) as number;
  const authorizeApp = async () => ({ gatewayAppId: '', epochs: registryOf('AB', await appEpoch()) });
  const currentRoot = async () => registryOf('AB');
  const authorizeKms = async () => ({ gatewayAppId: '', epochs: registryOf('AB') });
  const policy = {
    ...createDevPolicy(''),
    ...(!isChain && AS_SERVICE),
    currentRoot,
    authorizeKms,
    authorizeApp,
    appEpoch,
    ...more,
  };
  if (policy.epochSource.kind === 'asked')
    policy.epochSource = { ...policy.epochSource, lookUp: (appId) => appEpochsBy(policy, appId, '') };
  const keyring = new Keyring(rootsOf('AB'), 1);
  const guards = guardsOf(served, policy, () => keyring, peers);
  const around = guardedPolicy(policy, keyring, guards);
  const ask = async (appId = 'app') =>
    (await around.authorizeApp({ ...MACHINE, appId }, 'app_get_key')).epochs?.appEpoch;
  return { apps: guards.apps, around, ask, disk, served };
}

it.each<[string, (policy: AppAuthorizer) => unknown]>([
  ['an application', (policy) => policy.authorizeApp(MACHINE, 'app_get_key')],
  ['a KMS', (policy) => policy.authorizeKms(MACHINE, 'kms_serve')],
  ['the current root', (policy) => policy.currentRoot()],
])('no answer about %s comes before the root is on record', async (_subject, question) => {
  const { around, disk } = guarded([0]);
  disk.isFull = true;
  await expect(question(around)).rejects.toThrow('cannot be recorded');
  disk.isFull = false;
  await question(around);
  expect(disk.saved).toMatchObject([{ rootEpoch: 1 }]);
});

it('asks again only when an answer was overtaken, and refuses if the epoch stays behind', async () => {
  const { ask } = guarded([2, 1, 3, 2]);
  expect([await ask(), await ask()]).toEqual([2, 3]);
  await expect(ask()).rejects.toThrow('went back from app epoch 3 to 2');
});

it('remembers what a policy service said last, and asks it again about a rollback', async () => {
  const answers = [1];
  const { apps, ask } = guarded(answers);
  expect(apps.rollbacks()).toEqual([]);
  await expect(ask()).rejects.toThrow('went back');
  answers[0] = 0;
  await ask('other');
  expect([...apps.appIds].toSorted()).toEqual(['app', 'other']);
  expect(apps.rollbacks()).toEqual([{ appId: 'app', served: 2, named: 1 }]);
  answers[0] = 2;
  await apps.refresh();
  expect(apps.rollbacks()).toEqual([]);
});

it('keeps a rollback while the policy service gives no answer', async () => {
  const { apps, ask } = guarded([1], { appEpoch: () => Promise.reject(new Error('away')) });
  expect([...apps.appIds]).toEqual(['app']);
  await expect(ask()).rejects.toThrow('went back');
  await apps.review();
  expect(apps.rollbacks()).toEqual([{ appId: 'app', served: 2, named: 1 }]);
});

it('remembers an epoch of a policy service that a peer has asked about', async () => {
  const { around, ask } = guarded([3, 2]);
  await around.appEpoch('app', '');
  await expect(ask()).rejects.toThrow('went back from app epoch 3 to 2');
});

it.each([
  [
    'AB',
    [
      {
        appEpochs: new Map([
          ['app', 2],
          ['other', 1],
        ]),
      },
    ],
  ],
  ['AX', []],
])('records the epochs of a policy file with the roots %s once, if they are its own', async (roots, saved) => {
  const listed = new Map([
    ['app', 1],
    ['other', 1],
    ['third', 0],
  ]);
  const { apps, disk } = guarded([0], { ...asFile(listed), currentRoot: async () => registryOf(roots) });
  for (let round = 0; round < 2; round++) await apps.follow();
  expect(disk.saved).toMatchObject(saved);
});

it('records no question about a contract, and none once 10,000 applications are on record', async () => {
  const [chain, service] = [guarded([1], {}, true), guarded([1])];
  await chain.around.appEpoch('other', '');
  expect(chain.disk.saved).toEqual([]);
  const known = Array.from({ length: 9_998 }, (_, at) => [`${at}`, { appEpoch: 1 }] as const);
  await service.served.rememberApps(new Keyring(rootsOf('A'), 0), known);
  for (const appId of ['last', 'too many']) await service.around.appEpoch(appId, '');
  expect([...service.served.appEpochs.keys()].at(-1)).toBe('last');
});

it('publishes the key of the later of the served and the named epoch', async () => {
  const { around } = guarded([1, 3]);
  expect([await around.appEpoch('app', ''), await around.appEpoch('app', '')]).toEqual([2, 3]);
});

it('refuses an epoch that another replica has left, and does not take that one on record', async () => {
  const { ask, served } = guarded([2, 2, 3], {}, false, { recordOf: () => ({ appEpoch: 3 }), settled: async () => {} });
  await expect(ask()).rejects.toThrow('app epoch 3, which another replica has served');
  expect(served.recordOf('app').appEpoch).toBe(2);
  expect(await ask()).toBe(3);
});

const aheadIn = (count: number) => Array.from({ length: count }, (_, at) => [`other-${at}`, { appEpoch: 1 }] as const);

it.each(['fails', 'is behind'])("keeps asking about a peer's lead while the service %s, 16 at a time", async (how) => {
  const service = { isSound: false, open: 0, most: 0, calls: 0 };
  const appEpoch = async () => {
    service.calls++;
    service.most = Math.max(service.most, ++service.open);
    await new Promise(setImmediate);
    service.open--;
    if (!service.isSound && how === 'fails') throw new Error('away');
    return Number(service.isSound);
  };
  const { apps, served } = guarded([0], { appEpoch });
  await apps.followPeer(aheadIn(100));
  await apps.poll();
  expect([served.appEpochs.size, service.calls]).toEqual([1, 116]);
  service.isSound = true;
  for (let second = 0; second < 3; second++) await apps.poll();
  expect([served.appEpochs.size, service.calls, service.most]).toEqual([101, 216, 16]);
});

it.each(['file', 'service'])('records the leaked versions of all peers once its own %s has the mark', async (kind) => {
  const policy = { epochs: new Map([['app', 2]]), marks: new Map<string, number>() };
  const epochSource =
    kind === 'file'
      ? { ...asFile(policy.epochs).epochSource, appEpochs: () => policy.epochs, leakMarks: () => policy.marks }
      : { ...AS_SERVICE.epochSource, leakedAppEpoch: async () => policy.marks.get('app') };
  const { apps, served } = guarded([2], { epochSource });
  const tell = (version: string) =>
    apps.followPeer([['app', { appEpoch: 2, leak: { appEpoch: 1, versions: [version] } }]]);
  await tell('first');
  await tell('second');
  expect(served.leaks.size).toBe(0);
  Object.assign(policy, { epochs: new Map(policy.epochs), marks: new Map([['app', 1]]) });
  await apps.poll();
  await tell('third');
  expect(served.leaks.get('app')).toEqual({ appEpoch: 1, versions: ['first', 'second', 'third'] });
});

it('records news of a peer before a backlog', async () => {
  const { apps, served } = guarded([1]);
  await Promise.all([apps.followPeer(aheadIn(500)), apps.followPeer([['news', { appEpoch: 1 }]])]);
  expect(served.journal.slice(0, 33)).toContain('news');
});

it('takes no answer from before a raise for a rollback', async () => {
  const { apps, around, ask } = guarded([2, 3]);
  await ask();
  await around.appEpoch('app', '');
  expect(apps.rollbacks()).toEqual([]);
});

it.each<[string, Partial<AppAuthorizer>, isChain: boolean, rollbacks: number]>([
  ['a policy service', {}, false, 1],
  ['a contract', {}, true, 0],
  ['a policy service that is away', { appEpoch: () => Promise.reject(new Error('away')) }, false, 0],
])(
  'a review finds the rollback of an application that has not called, or does not: %s',
  async (_, more, isChain, rollbacks) => {
    const { apps } = guarded([1], more, isChain);
    await apps.review();
    expect(apps.rollbacks()).toHaveLength(rollbacks);
  },
);

it('reviews the application that changed last, among more than it may ask about', async () => {
  const { apps, served } = guarded([1]);
  const roots = new Keyring(rootsOf('AB'), 1);
  for (let other = 0; other < 40; other++) await served.rememberApps(roots, [[`other-${other}`, { appEpoch: 1 }]]);
  await served.rememberApps(roots, [['other-20', { appEpoch: 2 }]]);
  await apps.review();
  expect(apps.rollbacks()).toEqual([{ appId: 'other-20', served: 2, named: 1 }]);
});

it('compares no application with the peers that a policy file has dropped', () => {
  expect([...guarded([0], asFile(new Map())).apps.appIds]).toEqual([]);
});

it('refuses while a policy service leaves out the mark of a leak that it has sent', async () => {
  const decision = { gatewayAppId: '', epochs: registryOf('AB', 2), leakedAppEpoch: 1 as number | undefined };
  const { apps, ask } = guarded([2], { authorizeApp: async () => decision });
  await ask();
  for (decision.leakedAppEpoch of [undefined, 0]) {
    await expect(ask()).rejects.toThrow('lacks the leak record');
    expect(apps.rollbacks()).toMatchObject([{ missingLeak: 1 }]);
  }
  decision.leakedAppEpoch = 1;
  expect([await ask(), apps.rollbacks()]).toEqual([2, []]);
});

it('learns such a mark when a peer or a sealer asks, and sees its return without a call', async () => {
  const epochSource = { ...AS_SERVICE.epochSource, leakedAppEpoch: async () => 1 };
  const { apps, around, ask } = guarded([2], { epochSource });
  await around.appEpoch('app', 'peer');
  await expect(ask()).rejects.toThrow('lacks the leak record');
  await apps.refresh();
  expect(apps.rollbacks()).toEqual([]);
});

it('does not record an epoch that is refused for its missing mark', async () => {
  const decision = { gatewayAppId: '', epochs: registryOf('AB', 2), leakedAppEpoch: 1 };
  const { around, ask } = guarded([5], { authorizeApp: async () => decision });
  await ask();
  await around.appEpoch('app', 'peer');
  expect(await ask()).toBe(2);
});

it('learns a mark while the service denies every version', async () => {
  const allowed = [true, false];
  const authorizeApp = async () => {
    if (!allowed.shift()) throw new PolicyError('NOT_REGISTERED', 'denied');
    return { gatewayAppId: '', epochs: registryOf('AB', 2) };
  };
  const { ask, served } = guarded([3], {
    authorizeApp,
    epochSource: { ...AS_SERVICE.epochSource, leakedAppEpoch: async () => 2 },
  });
  await ask();
  await expect(ask()).rejects.toThrow('denied');
  await expect.poll(() => served.leaks.get('app')?.appEpoch).toBe(2);
});

it('refuses a version that is on record under a leak, although the policy allows it', async () => {
  const authorizeApp = async () => ({ gatewayAppId: '', epochs: registryOf('AB', 2), leakedAppEpoch: 1 });
  const { ask, served } = guarded([2], { authorizeApp });
  expect(await ask()).toBe(2);
  const leak = { appEpoch: 1, versions: [MACHINE.composeHash.slice(0, 16)] };
  await served.rememberApps(new Keyring(rootsOf('AB'), 1), [['app', { appEpoch: 2, leak }]]);
  await expect(ask()).rejects.toThrow('this version had keys that leaked');
});
