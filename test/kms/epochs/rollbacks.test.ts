import { expect, it } from 'vitest';
import {
  bindingPart,
  differ,
  furthest,
  isAhead,
  rollbackOf,
  rollbacksIn,
  stayRollbackOf,
} from '../../../src/kms/epochs/rollbacks.ts';
import { Keyring } from '../../../src/kms/keys/keyring.ts';
import { registryOf, rootsOf, servedOf } from '../../support/kms/held-roots.ts';

const leaked = (appEpoch: number, upTo: number, ...versions: string[]) => ({
  appEpoch,
  leak: { appEpoch: upTo, versions },
});

it.each([
  [{ appEpoch: 3, leakedAppEpoch: 1 }, null],
  [{ appEpoch: 4, leakedAppEpoch: 2 }, null],
  [
    { appEpoch: 2, leakedAppEpoch: 1 },
    { appId: 'app', served: 3, named: 2 },
  ],
  [
    { appEpoch: 4, leakedAppEpoch: 0 },
    { appId: 'app', served: 3, named: 4, missingLeak: 1 },
  ],
  [{ appEpoch: 3 }, { appId: 'app', served: 3, named: 3, missingLeak: 1 }],
])('against a record of app epoch 3 and a leak up to 1, the policy %j is the rollback %j', (policy, rollback) => {
  expect(rollbackOf('app', leaked(3, 1), policy)).toEqual(rollback);
});

it('a policy file goes back only for the applications that it lists', async () => {
  const { served } = servedOf('A', { behind: 2, level: 2, dropped: 2 });
  await served.rememberApps(new Keyring(rootsOf('A'), 0), [
    ['leaked', leaked(1, 0)],
    ['leaked and dropped', leaked(1, 0)],
  ]);
  const epochs = new Map(Object.entries({ behind: 1, level: 2, leaked: 1 }));
  expect(rollbacksIn(served, epochs, new Map([['leaked', 0]]))).toEqual([{ appId: 'behind', served: 2, named: 1 }]);
  expect(rollbacksIn(served, epochs, new Map()).map(({ appId }) => appId)).toEqual(['behind', 'leaked']);
});

it('a stay on a root that was left is a rollback, if the policy has the current root and readable stays', () => {
  const { served } = servedOf('ABC');
  const staying = { ...registryOf('ABC'), oldestRootEpoch: 1 };
  expect(stayRollbackOf(staying, served)).toEqual({ served: 2, named: 1 });
  for (const other of [registryOf('ABC'), { ...staying, isStayUnreadable: true as const }, registryOf('AB'), undefined])
    expect(stayRollbackOf(other, served)).toBeNull();
});

it("a peer's leak binds under every policy, and its app epoch under all but a file", () => {
  const record = leaked(3, 1, 'a');
  expect(bindingPart(record, 'listed')).toEqual({ ...record, appEpoch: 0 });
  expect([bindingPart(record, 'asked'), bindingPart(record, 'monotonic')]).toEqual([record, record]);
});

it('a record is ahead by its app epoch or by its leak, and not by its versions', () => {
  const record = leaked(3, 1, 'a');
  for (const behind of [leaked(2, 1), leaked(3, 0), { appEpoch: 3 }]) {
    expect([isAhead(record, behind), isAhead(behind, record)]).toEqual([true, false]);
    expect([differ(record, behind), differ(behind, record)]).toEqual([true, true]);
  }
  expect([isAhead(record, leaked(3, 1)), differ(record, leaked(3, 1))]).toEqual([false, false]);
  expect([differ({ appEpoch: 0 }), differ({ appEpoch: 1 })]).toEqual([false, true]);
});

it('records combine to the latest epoch and to all their leaks', () => {
  expect(furthest([leaked(2, 0, 'a'), { appEpoch: 5 }, leaked(3, 2, 'b', 'a')])).toEqual(leaked(5, 2, 'a', 'b'));
  expect([furthest([]), furthest([{ appEpoch: 1 }])]).toEqual([{ appEpoch: 0 }, { appEpoch: 1 }]);
});
