import { expect, it } from 'vitest';
import type { AppAuthorizer } from '../../../src/kms/app-authorizer.js';
import { EpochGuard, type EpochWitnesses } from '../../../src/kms/epochs/epoch-guard.js';
import { Keyring } from '../../../src/kms/keyring.js';
import { SILENT } from '../../../src/lib/log/log.js';
import { createDevPolicy } from '../../../src/kms/policy/kms-policy.js';
import { MACHINE } from '../../support/chain/machines.js';
import { AS_SERVICE, asFile, registryOf, rootsOf, servedOf } from '../../support/kms/held-roots.js';
import { guardedPolicy } from '../../../src/kms/epochs/release-policy.js';
import { NO_EPOCH_LOGS } from '../../../src/kms/audit/epoch-log-files.js';
import { PolicyError } from '../../../src/lib/errors/policy-error.js';

/** A KMS that has served epoch 2 of `app`. Its policy names the app epochs of `answers` in turn, and then the last. */
function guarded(answers: number[], more: Partial<AppAuthorizer> = {}, isChain = false, witnesses?: EpochWitnesses) {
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
  const guard = new EpochGuard(served, policy, SILENT, NO_EPOCH_LOGS, witnesses);
  const around = guardedPolicy(policy, new Keyring(rootsOf('AB'), 1), { served, guard, observe() {} });
  const ask = async (appId = 'app') =>
    (await around.authorizeApp({ ...MACHINE, appId }, 'app_get_key')).epochs?.appEpoch;
  return { guard, around, ask, disk, served };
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
  const { guard, ask } = guarded(answers);
  expect(guard.rollbacks()).toEqual([]);
  await expect(ask()).rejects.toThrow('went back');
  answers[0] = 0;
  await ask('other');
  expect([...guard.appIds].toSorted()).toEqual(['app', 'other']);
  expect(guard.rollbacks()).toEqual([{ appId: 'app', served: 2, named: 1 }]);
  answers[0] = 2;
  await guard.refresh();
  expect(guard.rollbacks()).toEqual([]);
});

it('keeps a rollback while the policy service gives no answer', async () => {
  const { guard, ask } = guarded([1], { appEpoch: () => Promise.reject(new Error('away')) });
  expect([...guard.appIds]).toEqual(['app']);
  await expect(ask()).rejects.toThrow('went back');
  await guard.review();
  expect(guard.rollbacks()).toEqual([{ appId: 'app', served: 2, named: 1 }]);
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
  const { guard, disk } = guarded([0], { ...asFile(listed), currentRoot: async () => registryOf(roots) });
  for (let round = 0; round < 2; round++) await guard.recordListed(new Keyring(rootsOf('AB'), 1));
  expect(disk.saved).toMatchObject(saved);
});

it('records no question about a contract, and none once 10,000 applications are on record', async () => {
  const [chain, service] = [guarded([1], {}, true), guarded([1])];
  await chain.around.appEpoch('other', '');
  expect(chain.disk.saved).toEqual([]);
  const known = Array.from({ length: 9_998 }, (_, at) => [`${at}`, 1] as const);
  await service.served.rememberApps(new Keyring(rootsOf('A'), 0), known);
  for (const appId of ['last', 'too many']) await service.around.appEpoch(appId, '');
  expect([...service.served.appEpochs.keys()].at(-1)).toBe('last');
});

it('publishes the key of the later of the served and the named epoch', async () => {
  const { around } = guarded([1, 3]);
  expect([await around.appEpoch('app', ''), await around.appEpoch('app', '')]).toEqual([2, 3]);
});

it('refuses an epoch that another replica has left, and tells the others of each later one once', async () => {
  const mentioned: string[] = [];
  const witnesses = {
    testimony: async () => ({ appEpoch: 3 }),
    mention: async (appId: string) => void mentioned.push(appId),
  };
  const { ask } = guarded([2, 2, 3], {}, false, witnesses);
  await expect(ask()).rejects.toThrow('app epoch 3, which another replica has served');
  expect([await ask(), mentioned.length, await ask(), mentioned.length]).toEqual([3, 1, 3, 1]);
});

it.each<[string, Partial<AppAuthorizer>, isChain: boolean, rollbacks: number]>([
  ['a policy service', {}, false, 1],
  ['a contract', {}, true, 0],
  ['a policy service that is away', { appEpoch: () => Promise.reject(new Error('away')) }, false, 0],
])(
  'a review finds the rollback of an application that has not called, or does not: %s',
  async (_, more, isChain, rollbacks) => {
    const { guard } = guarded([1], more, isChain);
    await guard.review();
    expect(guard.rollbacks()).toHaveLength(rollbacks);
  },
);

it('reviews the application that changed last, among more than it may ask about', async () => {
  const { guard, served } = guarded([1]);
  const roots = new Keyring(rootsOf('AB'), 1);
  for (let other = 0; other < 40; other++) await served.rememberApp(roots, `other-${other}`, 1);
  await served.rememberApp(roots, 'other-20', 2);
  await guard.review();
  expect(guard.rollbacks()).toEqual([{ appId: 'other-20', served: 2, named: 1 }]);
});

it('compares no application with the peers that a policy file has dropped', () => {
  expect([...guarded([0], asFile(new Map())).guard.appIds]).toEqual([]);
});

it('refuses while a policy service leaves out the mark of a leak that it has sent', async () => {
  const decision = { gatewayAppId: '', epochs: registryOf('AB', 2), leakedAppEpoch: 1 as number | undefined };
  const { guard, ask } = guarded([2], { authorizeApp: async () => decision });
  await ask();
  for (decision.leakedAppEpoch of [undefined, 0]) {
    await expect(ask()).rejects.toThrow('lacks the mark');
    expect(guard.rollbacks()).toMatchObject([{ unmarked: 1 }]);
  }
  decision.leakedAppEpoch = 1;
  expect([await ask(), guard.rollbacks()]).toEqual([2, []]);
});

it('learns such a mark when a peer or a sealer asks, and sees its return without a call', async () => {
  const epochSource = { ...AS_SERVICE.epochSource, leakedAppEpoch: async () => 1 };
  const { guard, around, ask } = guarded([2], { epochSource });
  await around.appEpoch('app', 'peer');
  await expect(ask()).rejects.toThrow('lacks the mark');
  await guard.refresh();
  expect(guard.rollbacks()).toEqual([]);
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
