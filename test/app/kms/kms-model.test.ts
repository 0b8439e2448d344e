import { setImmediate as turn } from 'node:timers/promises';
import fc from 'fast-check';
import { expect, it } from 'vitest';
import { hex } from '../../../src/lib/encoding/hex.js';
import type { ListedRoot } from '../../support/kms/rotation.js';
import { Fleet, type History } from '../../support/model/fleet.js';
import { APP, type Replica } from '../../support/model/replica.js';

// Operators' steps and accidents in any order, on real replicas. Every step may be refused. After each one, all that the
// replicas answer must agree with all that they have answered. MODEL_RUNS and MODEL_SEED make a longer or another run.

const RUNS = Number(process.env['MODEL_RUNS'] ?? 8);
const IS_LONG = process.env['MODEL_RUNS'] !== undefined;
const SEED = Number(process.env['MODEL_SEED'] ?? 1);
const [HOUR, DAY] = [3600, 86_400];

const seen = new Map<string, number>();
const count = (event: string): void => void seen.set(event, (seen.get(event) ?? 0) + 1);

type Step = fc.AsyncCommand<object, Fleet>;

function step<A extends unknown[]>(
  name: string,
  values: { [K in keyof A]: fc.Arbitrary<A[K]> },
  run: (fleet: Fleet, ...given: A) => unknown,
): fc.Arbitrary<Step> {
  return fc.tuple<A>(...values).map((given) => ({
    check: () => true,
    toString: () => `${name}(${given.map(String).join(', ')})`,
    async run(_, fleet) {
      await run(fleet, ...given);
      await fleet.probe();
    },
  }));
}

const anyReplica = fc.nat(5);
/** Mostly the owner changes the policy file of every replica, and sometimes of one only. */
const readers = fc.oneof({ arbitrary: fc.constant(null), weight: 3 }, { arbitrary: anyReplica, weight: 1 });
const only = (fleet: Fleet, index: number | null): Replica | null => (index === null ? null : fleet.at(index));

async function administer(replica: Replica, method: string, message: object = {}): Promise<ListedRoot[] | null> {
  if (!replica.isServing) return null;
  const answer = await replica.admin(method, message);
  if (answer.status !== 200) return null;
  count(method);
  return answer.json()['epochs'] as ListedRoot[];
}

/** The owner registers whatever the replica shows for the next epoch, also a root that another has served. */
async function register(fleet: Fleet, index: number, reader: number | null): Promise<void> {
  const { policy } = fleet;
  const root = (await administer(fleet.at(index), 'ListRootEpochs'))?.[policy.roots.length];
  if (root === undefined) return;
  const roots = [...policy.roots, { caPubkey: root.ca_pubkey, k256Pubkey: root.k256_pubkey }];
  fleet.publish({ ...policy, roots }, only(fleet, reader));
}

function activate(fleet: Fleet, reader: number | null): void {
  const { policy } = fleet;
  if (policy.rootEpoch + 1 < policy.roots.length)
    fleet.publish({ ...policy, rootEpoch: policy.rootEpoch + 1 }, only(fleet, reader));
}

const rotate = step('rotate', [anyReplica, fc.boolean(), readers], async (fleet, index, replace, reader) => {
  await administer(fleet.at(index), 'CreateRootEpoch', { replace });
  await register(fleet, index, reader);
  activate(fleet, reader);
});

const rollBackPolicy = step('rollBackPolicy', [fc.integer({ min: 1, max: 4 }), readers], (fleet, versions, reader) =>
  fleet.publish(fleet.policies.at(-1 - versions) ?? fleet.policies[0] ?? fleet.policy, only(fleet, reader)),
);

const STEPS = [
  rotate,
  rotate,
  rollBackPolicy,
  rollBackPolicy,
  step('create', [anyReplica, fc.boolean()], (fleet, index, replace) =>
    administer(fleet.at(index), 'CreateRootEpoch', { replace }),
  ),
  step('discard', [anyReplica], (fleet, index) => administer(fleet.at(index), 'DiscardRootEpoch')),
  step('register', [anyReplica, readers], register),
  step('activate', [readers], activate),
  step('rotateApp', [readers], (fleet, reader) =>
    fleet.publish({ ...fleet.policy, appEpoch: fleet.policy.appEpoch + 1 }, only(fleet, reader)),
  ),
  step('confirmRollback', [anyReplica], async (fleet, index) => {
    const replica = fleet.at(index);
    const [{ rootEpoch, appEpoch }, { floor }] = [replica.policy, fleet.replicas.get(replica) as History];
    if (await administer(replica, 'RollBackEpoch', { root_epoch: rootEpoch })) floor.root = rootEpoch;
    if (await administer(replica, 'RollBackEpoch', { app_id: hex(APP.appId), app_epoch: appEpoch }))
      floor.app = appEpoch;
  }),
  step('fetch', [anyReplica, anyReplica], (fleet, index, source) =>
    administer(fleet.at(index), 'FetchRootEpochs', { source_url: fleet.at(source).url }),
  ),
  step('join', [anyReplica], (fleet, source) => fleet.join(fleet.at(source))),
  step('backUp', [anyReplica], (fleet, index) => fleet.at(index).isServing && fleet.backUp(fleet.at(index))),
  step('restore', [fc.nat(5), fc.boolean()], async (fleet, index, underItsPolicy) => {
    if (fleet.backups.length === 0 && fleet.at(index).isServing) await fleet.backUp(fleet.at(index));
    const backup = fleet.backups[index % fleet.backups.length];
    if (backup !== undefined) await fleet.restore(backup, underItsPolicy ? backup.policy : fleet.policy);
  }),
  step(
    'kill',
    [anyReplica, fc.constantFrom('GetStatus', 'CreateRootEpoch', 'DiscardRootEpoch'), fc.nat(60), fc.boolean()],
    async (fleet, index, during, turns, startsAgain) => {
      const replica = fleet.at(index);
      const call = replica.admin(during, during === 'CreateRootEpoch' ? { replace: true } : {}).catch(() => undefined);
      for (let left = turns ** 2; left > 0; left--) await turn();
      await Promise.all([replica.kill(), call]);
      if (startsAgain) await replica.start();
    },
  ),
  step('restart', [anyReplica], async (fleet, index) => {
    await fleet.at(index).stop();
    await fleet.at(index).start();
  }),
  step(
    'setClock',
    [fc.constantFrom(0, 0, 0, 6 * HOUR, -6 * HOUR, 20 * DAY, 730 * DAY, -730 * DAY)],
    (fleet, error) => (fleet.clockError = error),
  ),
];

it('one key for each epoch, no unusable backup, and no key without a record', { timeout: RUNS * 60_000 }, async () => {
  const sequences = fc.commands(STEPS, { maxCommands: 16, size: 'max' });
  const property = fc.asyncProperty(sequences, async (steps) => {
    const real = new Fleet(count);
    try {
      await real.start();
      await real.probe();
      await fc.asyncModelRun(() => ({ model: {}, real }), steps);
    } finally {
      await real.stop();
    }
  });
  // Shrinking runs hundreds of sequences.
  await fc.assert(property, { seed: SEED, numRuns: RUNS, unbiased: true, endOnFailure: !IS_LONG });
  if (IS_LONG) process.stdout.write(`${JSON.stringify(Object.fromEntries(seen))}\n`);
  // Refusing everything would hold the invariants too.
  expect([...seen.keys()]).toEqual(expect.arrayContaining(['key of a later root', 'join', 'backup', 'restore']));
});
