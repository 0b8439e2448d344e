import { Admin } from '../../../gen/dstack/kms/v1/admin_pb.js';
import { stayAll } from '../policy/changes.js';
import type { PolicyDocument } from '../policy/document.js';
import { ensureBackup } from './backup.js';
import { listsOf } from './chain-lists.js';
import { demandSound, everyReplica, wholeFleet, wholeFleetIn } from './demand.js';
import { about, finding, linesOf, PersonMustAct, Stopped, stoppedAt } from './finding.js';
import { spreadRoots } from './handover.js';
import { judge } from './judge.js';
import { unknownKms, unknownKmss } from './judge/policy.js';
import { SLOW_CALL_MS } from './main-port.js';
import { observe, withDetails } from './picture.js';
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
import { type Administered, hasRoom, heldRoots, isFrom04 } from './replicas.js';
import { refused, type Run } from './run.js';
import { assertPublished, writeTokenKeys } from './token-keys.js';
import { currentCaFile, isSameRoot, type Root, trustedRoots, trustRoot } from './trusted-roots.js';

const ACTIVATE = 'dstack fleet rotate --activate';

const stateAt = ({ port }: Administered, epoch: number): string | undefined => port.roots[epoch]?.state;

/** `dstack fleet rotate`. With `activate` it creates no root, so that a repetition begins no second rotation. */
export async function rotateRoot(run: Run, activate: boolean): Promise<readonly string[]> {
  const { fleet } = run;
  const replicas = await fleetForRotation(run);
  // A killed command may have edited a policy file that no replica follows yet.
  const named = (await policiesOf(fleet)).map(({ general }) => general?.currentRootEpoch ?? 0);
  const followed = replicas.map(({ port }) => port.roots.findIndex(({ state }) => state === 'current'));
  const current = Math.max(...named, ...followed, ...replicas.map(({ rootEpoch }) => rootEpoch));
  const next = current + 1;
  const isPrepared = replicas.some((one) => stateAt(one, next) === 'registered') || trustedRoots(fleet).length > next;
  if (activate && !isPrepared) {
    if (current === 0) throw refused('no root is prepared: run `dstack fleet rotate` first');
    return [...(await activation(run, current)), 'No later root is prepared.'];
  }
  if (!isPrepared) await demandSound(run);

  const root = await nextRoot(run, replicas, next);
  const lists = await listsOf(run, next);
  const { order, edit, ...step } = registration(fleet, next, root, lists.options);
  await changePolicy(run, {
    ...step,
    order: `${order}, and ${isOnChain(fleet) ? 'list all that is in use in that epoch too' : 'let every application stay on its root'}`,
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
  const sound = await withDetails(await demandSound(run));
  const backup = await ensureBackup(run);
  const tokens = await writeTokenKeys(run, wholeFleetIn(sound)[0]);
  const stranded = judge(sound).filter(
    ({ code }) => code === 'APPLICATIONS_STRANDED' || code === 'APPLICATIONS_UNKNOWN',
  );
  if (stranded.length > 0) {
    const way = [
      backup,
      `To go on all the same, activate root epoch ${next} in the policy yourself. Then run \`${ACTIVATE}\`.`,
      ...(isOnChain(fleet) ? instructions(fleet, activationStep(fleet, next, lists.options)) : []),
    ];
    // No stay ends a doubt that comes from a lost log. Only a person can.
    const isDoubt = stranded.every(({ code }) => code === 'APPLICATIONS_UNKNOWN');
    const code = isDoubt ? (activate ? 'ACTIVATE_ROOT' : 'NEXT_COMMAND') : 'NOTE';
    throw new PersonMustAct(...stranded, finding(code, String(next), way, ACTIVATE));
  }
  const publish = `If relying parties have static token keys, publish ${tokens?.folder}, and wait for their caches.`;
  const lines = [
    `${everyReplica(sound)} holds root epoch ${next}, and nothing uses it yet.`,
    backup,
    ...(tokens ? [publish] : []),
  ];
  if (!activate)
    throw new PersonMustAct(finding('NEXT_COMMAND', '', [...lines, `Then run \`${ACTIVATE}\`.`], ACTIVATE));
  if (tokens !== null) await assertPublished(tokens);
  return activation(run, next, lists.options);
}

/** The replicas, once all can follow a new epoch and the policy knows their root. */
export async function fleetForRotation(run: Run): Promise<readonly Administered[]> {
  const { fleet } = run;
  const picture = await observe(run);
  const replicas = wholeFleetIn(picture);
  const leaving = judge(picture).filter(
    ({ code, subject }) => code === 'NOT_RETIRED' && !run.without.includes(subject),
  );
  if (leaving.length > 0) throw new Stopped('REFUSED', leaving, 'run `dstack fleet apply` first:');
  const old = replicas.find((one) => !isFrom04(one))?.name;
  if (old !== undefined) {
    const text = `${old} is older than release 0.4, and knows neither stays nor leaks: upgrade it first`;
    throw stoppedAt('OUTDATED', old, text);
  }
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
  if (replicas.some(({ port }) => port.roots[epoch - 1]?.leaked))
    throw refused(
      `root epoch ${epoch} follows a leak, and a planned rotation would keep applications on the leaked root`,
    );
  const held = replicas
    .flatMap(({ port }) => port.roots[epoch] ?? [])
    .toSorted((a, b) => b.attestation.length - a.attestation.length);
  let root =
    held.find(({ state }) => state === 'registered') ?? held.find((one) => isSameRoot(one, trustedRoots(fleet)[epoch]));
  const computed = readMachines(fleet).flatMap((one) => (one.isAdopted ? [] : measurementsOf(one)));
  // The operator has computed the measurements of adopted machines, to list them.
  const measurements = [
    ...computed,
    ...(replicas.some(({ isAdopted }) => isAdopted) ? await listedMeasurements(fleet) : []),
  ];
  if (root === undefined && measurements.length === 0)
    throw stoppedAt('TOO_FEW_REPLICAS', '', [
      'no new root could be verified, since the measurements of adopted replicas are known only from a policy file.',
      `Add a [[replica]] that is not adopted to ${fleet.path}.`,
    ]);
  const able = replicas.some(hasRoom) ? replicas.filter(hasRoom) : replicas;
  const maker = able.find(({ isAdopted }) => !isAdopted) ?? able[0];
  if (root === undefined && maker !== undefined) {
    say(`Having ${maker.name} create root epoch ${epoch}.`);
    root = heldRoots(await maker.port.call(Admin.method.createRootEpoch, {}, SLOW_CALL_MS))[epoch];
  }
  if (root === undefined) throw refused(`no replica has made root epoch ${epoch}`);
  await trustRoot(run, epoch, root, measurements);
  return root;
}

async function activation(run: Run, epoch: number, entries = ''): Promise<readonly string[]> {
  const replicas = await wholeFleet(run);
  await spreadRoots(run, replicas);
  const step = activationStep(run.fleet, epoch, entries);
  await changePolicy(run, {
    ...step,
    edit(policy) {
      if ((policy.review().parts.general?.currentRootEpoch ?? 0) < epoch) demandAllKmssKnown(run, replicas, policy);
      step.edit(policy);
    },
    behind: those(run, ({ rootEpoch }) => rootEpoch !== epoch),
  });
  const sound = await demandSound(run);
  const tokens = await writeTokenKeys(run, wholeFleetIn(sound)[0]);
  return [
    `${everyReplica(sound)} serves root epoch ${epoch}. Its certificate is ${currentCaFile(run.fleet)}.`,
    await ensureBackup(run),
    ...linesOf(about(judge(await withDetails(await observe(run))), 'applications', 'unchecked', 'note')),
    ...(tokens?.keys.some(({ state }) => state === 'retired')
      ? [`Repeat this command after one token lifetime, to drop the retired key from ${tokens.folder}.`]
      : []),
  ];
}

/** A KMS that this folder does not know has not fetched the root, and would release nothing. */
function demandAllKmssKnown(
  { fleet, otherKmss = [] }: Run,
  replicas: readonly Administered[],
  policy: PolicyDocument,
): void {
  const known = { replicas, machines: readMachines(fleet), retired: readMachines(fleet, 'retired') };
  const unknown = unknownKmss({ ...known, files: [policy.review()] }).filter((one) => !otherKmss.includes(one));
  if (unknown.length > 0) throw new Stopped('REFUSED', unknown.map(unknownKms), 'nothing was activated:');
}
