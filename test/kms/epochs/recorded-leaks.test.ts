// The epoch guard records a leak that the policy names, and waits for the peers before it decides.
// `epoch-guard.test.ts` has the rollbacks.
import { expect, it } from 'vitest';
import type { NamedEpochs } from '../../../src/kms/authorization/app-authorizer.ts';
import type { EarlierVersion } from '../../../src/kms/epochs/app-leak.ts';
import { EpochGuard, type GuardServices } from '../../../src/kms/epochs/epoch-guard.ts';
import { guardedPolicy } from '../../../src/kms/epochs/release-policy.ts';
import type { AppRecord } from '../../../src/kms/keys/stored-epochs.ts';
import { Keyring } from '../../../src/kms/keys/keyring.ts';
import { createDevPolicy } from '../../../src/kms/policy/kms-policy.ts';
import { PolicyError } from '../../../src/lib/errors/policy-error.ts';
import { MACHINE } from '../../support/chain/machines.ts';
import { AS_SERVICE, registryOf, rootsOf, servedOf } from '../../support/kms/held-roots.ts';
import { refusedWith } from '../../support/refused-with.ts';

const { appId } = MACHINE;
const keyring = new Keyring(rootsOf('AB'), 1);

function kms(inLogs: EarlierVersion[] = [], ofPeers: AppRecord = { appEpoch: 0 }, more: Partial<GuardServices> = {}) {
  const { served } = servedOf('A');
  const searches: string[] = [];
  const guard = new EpochGuard({
    served,
    authorizer: AS_SERVICE,
    peers: { recordOf: () => ofPeers, settled: async () => {} },
    logs: { versionsBeforeMark: async (app, leaked) => (searches.push(`${app}/${leaked}`), inLogs) },
    onDecision() {},
    ...more,
  });
  const decide = ({ appEpoch, leakedAppEpoch }: NamedEpochs) =>
    guard.decision(keyring, MACHINE, async () => ({
      gatewayAppId: '',
      epochs: registryOf('AB', appEpoch),
      leakedAppEpoch,
    }));
  return { served, guard, searches, decide };
}

it('blocks the versions that the logs show, and searches once for each leak', async () => {
  const { served, searches, decide } = kms([{ name: 'old', firstEpoch: 0, lastEpoch: 0 }]);
  await decide({ appEpoch: 1 });
  await Promise.all([1, 2].map(() => decide({ appEpoch: 2, leakedAppEpoch: 1 })));
  expect(served.leaks.get(appId)).toEqual({ appEpoch: 1, versions: ['old'] });
  await decide({ appEpoch: 3, leakedAppEpoch: 2 });
  expect(searches).toEqual([`${appId}/1`, `${appId}/2`]);
});

it('searches again after a search has failed', async () => {
  const answers = [() => Promise.reject(new Error('unreadable')), async () => []];
  const { decide } = kms([], undefined, { logs: { versionsBeforeMark: () => answers.shift()?.() ?? expect.fail() } });
  await expect(decide({ appEpoch: 1, leakedAppEpoch: 0 })).rejects.toThrow('unreadable');
  await expect(decide({ appEpoch: 1, leakedAppEpoch: 0 })).resolves.toMatchObject({ leakedAppEpoch: 0 });
});

it('refuses the new epoch if the logs show that an old version has had its keys', async () => {
  const { served, decide } = kms([{ name: 'old', firstEpoch: 0, lastEpoch: 2 }]);
  await expect(decide({ appEpoch: 2, leakedAppEpoch: 1 })).rejects.toEqual(
    refusedWith('EPOCH_NOT_HELD', 'lacks the leak record for app epochs up to 2'),
  );
  expect(served.leaks.get(appId)?.appEpoch).toBe(2);
});

it.each([
  [0, ['theirs']],
  [1, ['theirs']],
  [2, []],
])("under a policy's leak up to 1, takes from the peers' leak up to %i the versions %j", async (appEpoch, versions) => {
  const { served, guard } = kms([], { appEpoch: 3, leak: { appEpoch, versions: ['theirs'] } });
  await guard.record(keyring, [[appId, { appEpoch: 3, leakedAppEpoch: 1 }]]);
  expect(served.leaks.get(appId)).toEqual({ appEpoch: 1, versions });
});

it('records an epoch before it waits for the peers, and decides by what they know afterwards', async () => {
  const recordedMeanwhile: number[] = [];
  let ofPeers: AppRecord = { appEpoch: 0 };
  const settled = async (): Promise<void> => {
    recordedMeanwhile.push(served.recordOf(appId).appEpoch);
    ofPeers = { appEpoch: 2 };
  };
  const { served, decide } = kms([], undefined, { peers: { recordOf: () => ofPeers, settled } });
  await expect(decide({ appEpoch: 1 })).rejects.toThrow('which another replica has served');
  expect(recordedMeanwhile[0]).toBe(1);
});

it('records no epoch that it refuses because a peer is ahead', async () => {
  const { served, decide } = kms([], { appEpoch: 5 });
  await expect(decide({ appEpoch: 3 })).rejects.toThrow('which another replica has served');
  expect(served.recordOf(appId).appEpoch).toBe(0);
});

it('gives a sealing key on a full disk, and only once the peers have been heard', async () => {
  const { served, disk } = servedOf('A');
  const settled = () => served.rememberApps(keyring, [[appId, { appEpoch: 4 }]]).catch(() => undefined);
  const { guard } = kms([], undefined, { served, peers: { recordOf: () => ({ appEpoch: 0 }), settled } });
  disk.isFull = true;
  const policy = { ...createDevPolicy(''), ...AS_SERVICE, appEpoch: async () => 1 };
  expect(await guard.published(keyring, policy, appId, '')).toBe(4);
});

it('a policy without epochs names app epoch 0', async () => {
  const told: NamedEpochs[] = [];
  const { guard } = kms([], undefined, { onDecision: (_, named) => void told.push(named) });
  await guard.decision(keyring, MACHINE, async () => ({ gatewayAppId: '' }));
  expect(told).toEqual([{ appEpoch: 0 }]);
});

it('no answer counts under other roots than the current ones, and only a denial is reported as one', async () => {
  const { served, guard } = kms();
  const [observed, denied]: [unknown[], string[]] = [[], []];
  const ask = (authorizeApp: () => Promise<{ gatewayAppId: string }>) =>
    guardedPolicy({ ...createDevPolicy(''), authorizeApp }, keyring, {
      served,
      guard,
      observe: async (registry) => void observed.push(registry),
      onDenial: (app) => void denied.push(app),
    }).authorizeApp(MACHINE, 'app_get_key');
  const rival = { gatewayAppId: '', epochs: registryOf('AX') };
  await expect(ask(async () => rival)).rejects.toEqual(refusedWith('EPOCH_NOT_HELD', 'are not the registered ones'));
  await expect(ask(() => Promise.reject(new PolicyError('BACKEND_UNAVAILABLE', 'away')))).rejects.toThrow('away');
  expect([observed, denied]).toEqual([[rival.epochs], []]);
  await expect(ask(() => Promise.reject(new PolicyError('NOT_REGISTERED', 'denied')))).rejects.toThrow('denied');
  expect(denied).toEqual([appId]);
});

it('the end of the last stay is recorded', async () => {
  const { served, guard } = kms();
  const ask = (oldestRootEpoch: number) =>
    guardedPolicy(
      { ...createDevPolicy(''), currentRoot: async () => ({ ...registryOf('AB'), oldestRootEpoch }) },
      keyring,
      {
        served,
        guard,
        async observe() {},
        onDenial() {},
      },
    ).currentRoot();
  expect(await ask(0)).toMatchObject({ rootEpoch: 1 });
  expect(served.oldestRootEpoch).toBe(0);
  await ask(1);
  expect(served.oldestRootEpoch).toBe(1);
});
