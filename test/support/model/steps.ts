// What operators, owners, hosts, accidents and the thief do. Every step may be refused.
// A number names a replica. `reader` is the one replica that gets a new policy file, or null for all.
import { setImmediate as turn } from 'node:timers/promises';
import { expect } from 'vitest';
import type { Epochs } from '../kms/replica.ts';
import { failureOf, hostOfRoot } from './connection.ts';
import { PROBE } from './fleet.ts';
import { Guest } from './guest.ts';
import { appIdOf } from './machine.ts';
import { type Entry, type Member, oldestRoot, versionOf } from './member.ts';
import { rootsUpTo } from './thief.ts';
import type { World } from './world.ts';

type Reader = number | null;

async function administer(world: World, replica: Member, method: string, message = {}): Promise<Epochs | null> {
  if (!replica.isServing) return null;
  const answer = await replica.admin(method, message);
  if (answer.status !== 200) return null;
  world.count(method);
  return answer.json() as unknown as Epochs;
}

function edit({ fleet }: World, app: string, change: (entry: Entry) => Partial<Entry>, reader: Reader = null): void {
  const { policy } = fleet;
  const entry = policy.apps[app] as Entry;
  fleet.publish({ ...policy, apps: { ...policy.apps, [app]: { ...entry, ...change(entry) } } }, reader);
}

async function create(world: World, index = 0, how: 'plain' | 'replace' | 'leaked' = 'plain'): Promise<void> {
  const made = await administer(
    world,
    world.fleet.at(index),
    'CreateRootEpoch',
    how === 'plain' ? {} : { [how]: true },
  );
  if (made !== null && how === 'leaked') world.marks.set(made.epochs.at(-1)?.ca_pubkey ?? '', world.thefts.length);
}

/** The owner registers whatever the replica shows for the next epoch, also a root that another has served. */
async function register(world: World, index = 0, reader: Reader = null): Promise<void> {
  const { fleet } = world;
  const { policy } = fleet;
  const root = (await administer(world, fleet.at(index), 'ListRootEpochs'))?.epochs[policy.roots.length];
  if (root === undefined) return;
  fleet.publish(
    { ...policy, roots: [...policy.roots, { caPubkey: root.ca_pubkey, k256Pubkey: root.k256_pubkey }] },
    reader,
  );
}

const fetch = (world: World, index: number, source: number): Promise<unknown> =>
  administer(world, world.fleet.at(index), 'FetchRootEpochs', { source_url: world.fleet.at(source).url });

/** Creates, registers and spreads the next root. */
async function prepare(world: World, how: 'plain' | 'leaked'): Promise<void> {
  await create(world, 0, how);
  await register(world);
  for (let index = 1; index < world.fleet.replicas.length; index++) await fetch(world, index, 0);
}

function activate({ fleet }: World, reader: Reader = null): void {
  const { policy } = fleet;
  if (policy.rootEpoch + 1 < policy.roots.length) fleet.publish({ ...policy, rootEpoch: policy.rootEpoch + 1 }, reader);
}

/** Whether a root that marks a leak has become current since this guest got its keys. */
function isOnLeakedRoot({ fleet: { policy }, marks }: World, guest: Guest): boolean {
  const later = rootsUpTo(policy, policy.rootEpoch).slice((guest.files.disk?.rootEpoch ?? 0) + 1);
  return later.some((root) => marks.has(root));
}

/** Allows a new version that pins the current root, seals its secrets, and boots it at that root's address. */
async function deploy(world: World, app: string, disk: 'same disk' | 'fresh disk'): Promise<void> {
  const { fleet, guests, leaving, versions } = world;
  const [old, all, { rootEpoch }] = [world.guest(app), versions.get(app) as string[], fleet.policy];
  const composeHash = versionOf(app, all.length);
  all.push(composeHash);
  edit(world, app, ({ composeHashes }) => ({ composeHashes: [...composeHashes, composeHash] }));
  await fleet.probe();
  const pin = old.deployment.pin && (rootsUpTo(fleet.policy, rootEpoch).at(-1) as string);
  const guest = new Guest({ ...old.deployment, composeHash, pin, host: hostOfRoot(rootEpoch) });
  guests.set(app, guest);
  if (app !== 'gateway') leaving.set(app, old);
  // If the KMS refuses to seal, this version must not boot later as one that needs no secrets.
  const unsealed = { rootEpoch: 0, appEpoch: 0, sealedTo: '' };
  guest.files = { disk: disk === 'same disk' ? old.files.disk : null, env: unsealed };
  guest.files = { ...guest.files, env: await guest.seal(fleet.front.port) };
  await world.boot(guest);
  world.count(`deployment on the ${disk}`);
}

const revoke = (world: World, app: string): void => {
  world.leaving.delete(app);
  edit(world, app, () => ({ composeHashes: [world.guest(app).deployment.composeHash] }));
};

const advised =
  <A extends unknown[]>(step: (world: World, ...given: A) => unknown) =>
  (world: World, ...given: A): Promise<void> =>
    world.advised(() => step(world, ...given));

const unadvised =
  <A extends unknown[]>(step: (world: World, ...given: A) => unknown) =>
  (world: World, ...given: A): Promise<void> =>
    world.unadvised(() => step(world, ...given));

const PLANNED = {
  prepare: advised((world) => prepare(world, 'plain')),
  stay: advised(({ fleet }, only: string | null = null) => {
    const { policy } = fleet;
    const apps = Object.entries(policy.apps).map(([app, entry]): [string, Entry] => [
      app,
      app === (only ?? app) ? { ...entry, rootEpoch: entry.rootEpoch ?? policy.rootEpoch } : entry,
    ]);
    fleet.publish({ ...policy, apps: Object.fromEntries(apps) }, null);
  }),
  /** `dstack kms epochs` advises it when every replica lists the root without a problem, and after a leak in any case. */
  async activateIfAdvised(world: World) {
    let warning = '';
    for (const replica of world.fleet.replicas) {
      const report = await administer(world, replica, 'ListRootEpochs');
      if (report?.epochs[world.fleet.policy.rootEpoch + 1]?.state !== 'registered') return;
      if (report.problems.length + report.application_problems.length > 0)
        return world.count('advice against an activation');
      warning += report.notes.filter((note) => note.includes('need a new pin')).join();
    }
    const warnedOf = [...world.guests.keys()].filter((app) => warning.includes(appIdOf(app)));
    await world.advised(() => activate(world), warnedOf);
    world.count('advised activation');
  },
  reboot: advised((world, app: string) => world.boot(world.guest(app))),
  /** The gateway gets a certificate only at its start. */
  renew: advised((world, app: string) => app !== 'gateway' && world.renew(world.guest(app))),
  async move(world: World, app: string) {
    const gateway = world.guests.get('gateway');
    const isAfterLeak = [...world.guests.values(), ...world.leaving.values()].some((one) => isOnLeakedRoot(world, one));
    await world[isAfterLeak ? 'unadvised' : 'advised'](async () => {
      if (gateway && world.gatewayStartedAt !== world.fleet.policy.rootEpoch) await world.boot(gateway);
      await deploy(world, app, world.guest(app).deployment.flow === 'F1' ? 'fresh disk' : 'same disk');
    });
  },
  /** Ends the stay of each application that has moved or has no guest, and revokes its old versions. */
  settle: advised((world) => {
    for (const [app, { rootEpoch }] of Object.entries(world.fleet.policy.apps)) {
      const host = world.guests.get(app)?.deployment.host;
      if (rootEpoch === undefined || (host !== undefined && host !== hostOfRoot(world.fleet.policy.rootEpoch)))
        continue;
      if (host !== undefined) revoke(world, app);
      edit(world, app, () => ({ rootEpoch: undefined }));
    }
  }),
  /** Advised only for a guest that converts its disk. */
  async rotateApp(world: World, app: string, reader: Reader = null) {
    const isAdvised = world.guests.get(app)?.deployment.flow !== 'F1';
    await world[isAdvised && reader === null ? 'advised' : 'unadvised'](async () => {
      const { fleet, guests, leaving } = world;
      edit(world, app, ({ currentAppEpoch }) => ({ currentAppEpoch: currentAppEpoch + 1 }), reader);
      // Once an application has leaked, its owner seals again at every rotation.
      for (const guest of fleet.policy.apps[app]?.leak ? [guests.get(app), leaving.get(app)] : [])
        if (guest) guest.files = { ...guest.files, env: await guest.seal(fleet.front.port) };
    });
  },
};

const LEAKS = {
  stealDirectory({ fleet, thief, thefts }: World, index = 0) {
    thefts.push(null);
    thief.copyDirectory(fleet.at(index));
  },
  stealKeys(world: World, app: string) {
    const { running } = world.guest(app);
    if (running === null) return;
    world.thefts.push(app);
    world.thief.copyKeys(running.keys);
  },
  prepareAfterLeak: unadvised((world) => prepare(world, 'leaked')),
  markLeaked: unadvised((world, app: string, reader: Reader = null) => {
    const { currentAppEpoch: appEpoch, composeHashes, leak: earlier } = world.fleet.policy.apps[app] as Entry;
    const leak = { appEpoch, composeHashes: [...new Set([...(earlier?.composeHashes ?? []), ...composeHashes])] };
    // After a rollback the file does not know which epochs were served, and the KMS demands another mark.
    if (world.fleet.policies.every(({ apps }) => (apps[app] as Entry).currentAppEpoch <= appEpoch))
      world.marks.set(leak, world.thefts.length);
    for (const version of world.versions.get(app) ?? [])
      if (!leak.composeHashes.includes(version)) world.unmarked.add(version);
    edit(world, app, () => ({ currentAppEpoch: appEpoch + 1, composeHashes: [], leak }), reader);
  }),
  deploy: unadvised(deploy),
  /** The host boots the newest version on an empty disk without its secrets, at an address and an app epoch of its choice. */
  hostPins: unadvised(async (world, app: string, rootEpoch: number, appEpoch: number) => {
    await world.boot(new Guest({ ...world.guest(app).deployment, host: hostOfRoot(rootEpoch) }), appEpoch);
    world.count("boot under a host's pin");
  }),
  /** The end of both procedures: new versions on fresh disks, the gateway first. That works whatever came before. */
  recover: unadvised(async (world) => {
    const apps = [...world.guests.keys()].toSorted((a, b) => Number(b === 'gateway') - Number(a === 'gateway'));
    for (const app of apps) await failureOf(() => deploy(world, app, 'fresh disk'));
    const { fleet } = world;
    const isStuck = (app: string): boolean =>
      world.guest(app).deployment.flow === 'F1' && fleet.policy.apps[app]?.currentAppEpoch !== 0;
    if (!fleet.isInOrder || fleet.hasGoneBack || apps.some(isStuck)) return;
    for (const app of apps) expect(await world.trouble(world.guest(app)), `a new deployment works: ${app}`).toBeNull();
    world.count('recovery');
  }),
  revoke: unadvised(revoke),
  allowOldVersions: unadvised((world, app: string) =>
    edit(world, app, () => ({ composeHashes: [...(world.versions.get(app) ?? [])] })),
  ),
};

const REPLICAS = {
  create: unadvised(create),
  register: unadvised(register),
  activate: unadvised(activate),
  fetch: unadvised(fetch),
  discard: unadvised((world, index: number) => administer(world, world.fleet.at(index), 'DiscardRootEpoch')),
  rotate: unadvised(async (world, index: number = 0, replace: boolean = false, reader: Reader = null) => {
    await create(world, index, replace ? 'replace' : 'plain');
    await register(world, index, reader);
    activate(world, reader);
  }),
  rollBackPolicy: unadvised(({ fleet, marks }, versions: number, reader: Reader = null) => {
    fleet.hasGoneBack = true;
    // The policy is trusted: an owner who takes a mark out of it gives up what the mark promised.
    for (const [app, { leak }] of Object.entries(fleet.policy.apps))
      if (fleet.earlierPolicy(versions).apps[app]?.leak !== leak) marks.delete(leak);
    fleet.publish(fleet.earlierPolicy(versions), reader);
  }),
  confirmRollback: unadvised(async (world, index: number = 0) => {
    const replica = world.fleet.at(index);
    const { rules, floor } = replica;
    world.fleet.mayForget = true;
    const confirm = (message: object) => administer(world, replica, 'RollBackEpoch', message);
    for (const epoch of new Set([rules.rootEpoch, oldestRoot(rules)]))
      if (await confirm({ root_epoch: epoch }))
        Object.assign(floor, { root: rules.rootEpoch, oldest: Math.min(floor.oldest, epoch) });
    for (const [app, { currentAppEpoch }] of Object.entries(rules.apps))
      if ((await confirm({ app_id: appIdOf(app), app_epoch: currentAppEpoch })) && app === PROBE)
        floor.app = currentAppEpoch;
  }),
  /** The new replica's policy is `versions` older than the present one. */
  join: unadvised(({ fleet }, source: number = 0, versions: number = 0) =>
    fleet.join(fleet.at(source), fleet.earlierPolicy(versions)),
  ),
  backUp: ({ fleet }: World, index = 0) => fleet.at(index).isServing && fleet.backUp(fleet.at(index)),
  /** As `join`; null for the policy under which the backup was made. */
  restore: unadvised(async ({ fleet }, index: number, versions: number | null) => {
    if (fleet.backups.length === 0 && fleet.at(index).isServing) await fleet.backUp(fleet.at(index));
    const backup = fleet.backups[index % fleet.backups.length];
    if (backup !== undefined)
      await fleet.restore(backup, versions === null ? backup.policy : fleet.earlierPolicy(versions));
  }),
  kill: unadvised(async ({ fleet }, index: number, during: string, turns: number, startsAgain: boolean) => {
    const replica = fleet.at(index);
    const call = replica.admin(during, during === 'CreateRootEpoch' ? { replace: true } : {}).catch(() => undefined);
    for (let left = turns ** 2; left > 0; left--) await turn();
    await Promise.all([replica.kill(), call]);
    if (startsAgain) await replica.tryToStart();
  }),
  restart: advised(({ fleet }, index: number = 0) => fleet.at(index).tryToStart()),
  setClock: unadvised(({ fleet }, error: number) => fleet.setClock(error)),
};

const STEPS = { ...PLANNED, ...LEAKS, ...REPLICAS };

export type StepName = keyof typeof STEPS;
export type Arguments<N extends StepName> = Parameters<(typeof STEPS)[N]> extends [World, ...infer A] ? A : never;
export type Step = { [N in StepName]: readonly [N, ...Arguments<N>] }[StepName];

/** Takes the steps, and checks all invariants after each. */
export async function play(world: World, ...steps: readonly Step[]): Promise<void> {
  for (const [name, ...given] of steps) {
    await (STEPS[name] as (world: World, ...given: unknown[]) => unknown)(world, ...given);
    await world.check();
  }
}
