import { join } from 'node:path';
import { stayAll } from '../policy/changes.js';
import { ensureBackup } from './backup.js';
import { listsOf } from './chain-lists.js';
import { assertSound } from './findings.js';
import { spreadRoots } from './handover.js';
import { measurementsOf, readMachines } from './machines.js';
import {
  activationStep,
  changePolicy,
  instructions,
  isOnChain,
  listedMeasurements,
  policiesOf,
  type PolicyStep,
  registration,
} from './policy-steps.js';
import { type Administered, callForRoots, hasRoom, isAdministered, isListed, wholeFleet } from './replicas.js';
import { PersonMustAct, refused, type Run } from './run.js';
import { rotationNotes } from './status.js';
import { assertPublished, writeTokenKeys } from './token-keys.js';
import { isSameRoot, type Root, trustedRoots, trustRoot } from './trusted-roots.js';

const stateAt = ({ port }: Administered, epoch: number): string | undefined => port.roots.epochs[epoch]?.state;

/** `dstack fleet rotate`. With `activate` it creates no root, so that a repetition begins no second rotation. */
export async function rotateRoot(run: Run, activate: boolean): Promise<readonly string[]> {
  const { fleet } = run;
  const replicas = await fleetForRotation(run);
  // A killed command may have edited a policy file that no replica follows yet.
  const named = policiesOf(fleet).map(({ general }) => general?.currentRootEpoch ?? 0);
  const followed = replicas.map(({ port }) => port.roots.epochs.findIndex(({ state }) => state === 'current'));
  const current = Math.max(...named, ...followed, ...replicas.map(({ rootEpoch }) => rootEpoch));
  const next = current + 1;
  const isPrepared = replicas.some((one) => stateAt(one, next) === 'registered') || trustedRoots(fleet).length > next;
  if (activate && !isPrepared) {
    if (current === 0) throw refused('no root is prepared: run `dstack fleet rotate` first');
    return [...(await activation(run, current)), 'No later root is prepared.'];
  }
  if (!isPrepared) await assertSound(run);

  const root = await nextRoot(run, replicas, next);
  const lists = await listsOf(run, next);
  const { order, onChain, edit } = registration(fleet, next, root, lists.options);
  await changePolicy(run, {
    order: `${order}, and ${isOnChain(fleet) ? 'list all that is in use in that epoch too' : 'let every application stay on its root'}`,
    onChain,
    edit(policy) {
      edit(policy);
      stayAll(policy);
    },
    async behind() {
      const now = await wholeFleet(run);
      return lists.isComplete && now.some((one) => stateAt(one, next) === 'registered')
        ? []
        : now.map(({ name }) => name);
    },
  });
  await spreadRoots(run, await wholeFleet(run));
  const sound = (await assertSound(run)).filter(isAdministered);
  const backup = await ensureBackup(run);
  const tokens = await writeTokenKeys(run, (await wholeFleet(run))[0]);
  const stranded = new Set(sound.flatMap(({ port }) => port.roots.application_problems));
  if (stranded.size > 0)
    throw new PersonMustAct(
      ...stranded,
      backup,
      `To go on all the same, activate root epoch ${next} in the policy yourself. Then run \`dstack fleet rotate --activate\`.`,
      ...(isOnChain(fleet) ? instructions(fleet, activationStep(fleet, next, lists.options)) : []),
    );
  if (!activate)
    throw new PersonMustAct(
      `Every replica holds root epoch ${next}, and nothing uses it yet.`,
      backup,
      ...(tokens === null
        ? []
        : [`If relying parties have static token keys, publish ${tokens.folder}, and wait for their caches.`]),
      'Then run `dstack fleet rotate --activate`.',
    );
  if (tokens !== null) await assertPublished(tokens);
  return activation(run, next, lists.options);
}

/** The replicas, once all can follow a new epoch and the policy knows their root. */
export async function fleetForRotation(run: Run): Promise<readonly Administered[]> {
  const { fleet } = run;
  const replicas = await wholeFleet(run);
  const leaving = readMachines(fleet).find((one) => !isListed(fleet, one) && !run.without.includes(one.name));
  if (leaving !== undefined) throw refused(`${leaving.name} is not retired yet: run \`dstack fleet apply\` first`);
  const old = replicas.find(({ port }) => port.roots.epochs[0]?.leaked === undefined);
  if (old !== undefined)
    throw refused(`${old.name} is older than release 0.4, and knows neither stays nor leaks: upgrade it first`);
  const [root] = trustedRoots(fleet);
  const isBehind = (one: Administered): boolean => one.rootEpoch === 0 && stateAt(one, 0) === 'unregistered';
  if (root === undefined || !replicas.some(isBehind)) return replicas;
  await changePolicy(run, { ...registration(fleet, 0, root), behind: those(run, isBehind) });
  return wholeFleet(run);
}

function those(run: Run, isBehind: (replica: Administered) => boolean): NonNullable<PolicyStep['behind']> {
  return async () => (await wholeFleet(run)).filter(isBehind).map(({ name }) => name);
}

/** Takes the registered root, or else the verified one, or else a new one. */
async function nextRoot(run: Run, replicas: readonly Administered[], epoch: number): Promise<Root> {
  const { fleet, say } = run;
  if (replicas.some(({ port }) => port.roots.epochs[epoch - 1]?.leaked))
    throw refused(
      `root epoch ${epoch} follows a leak, and a planned rotation would keep applications on the leaked root`,
    );
  const held = replicas
    .flatMap(({ port }) => port.roots.epochs[epoch] ?? [])
    .toSorted((a, b) => b.attestation.length - a.attestation.length);
  let root =
    held.find(({ state }) => state === 'registered') ?? held.find((one) => isSameRoot(one, trustedRoots(fleet)[epoch]));
  const able = replicas.some(hasRoom) ? replicas.filter(hasRoom) : replicas;
  const maker = able.find(({ isAdopted }) => !isAdopted) ?? able[0];
  if (root === undefined && maker !== undefined) {
    say(`Having ${maker.name} create root epoch ${epoch}.`);
    root = (await callForRoots(maker, maker.port.call, 'CreateRootEpoch')).epochs[epoch];
  }
  if (root === undefined) throw refused(`no replica has made root epoch ${epoch}`);
  const computed = readMachines(fleet).flatMap((one) => (one.isAdopted ? [] : measurementsOf(one)));
  // The operator has computed the measurements of adopted machines, to list them.
  const listed = replicas.some(({ isAdopted }) => isAdopted) ? listedMeasurements(fleet) : [];
  await trustRoot(run, epoch, root, [...computed, ...listed]);
  return root;
}

async function activation(run: Run, epoch: number, entries = ''): Promise<readonly string[]> {
  await spreadRoots(run, await wholeFleet(run));
  await changePolicy(run, {
    ...activationStep(run.fleet, epoch, entries),
    behind: those(run, ({ rootEpoch }) => rootEpoch !== epoch),
  });
  await assertSound(run);
  const replicas = await wholeFleet(run);
  const tokens = await writeTokenKeys(run, replicas[0]);
  return [
    `Every replica serves root epoch ${epoch}. Its certificate is ${join(run.fleet.directory, 'kms-ca.pem')}.`,
    await ensureBackup(run),
    ...rotationNotes(run.fleet, replicas),
    ...(tokens?.keys.some(({ state }) => state === 'retired')
      ? [`Repeat this command after one token lifetime, to drop the retired key from ${tokens.folder}.`]
      : []),
  ];
}
