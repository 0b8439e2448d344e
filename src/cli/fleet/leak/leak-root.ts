// Makes the root that follows a leak, and puts it in force. The old machines are those from before the leak, which have
// left fleet.toml.
import { readPast, versionsBeforeRoot } from '../../policy/past.ts';
import { ensureBackup } from '../backup/backup.ts';
import { askForEmptyDisk } from './leak-advice.ts';
import { checkHandovers, retireOldMachines } from './leak-logs.ts';
import { openLeak } from './open-leak.ts';
import { allowancesWithActivation, removalsBeforeRoot } from '../apps/requests.ts';
import { readApps } from '../folder/apps.ts';
import { listsOf } from '../policy/chain-lists.ts';
import { DEPLOY_AGAIN } from '../finding.ts';
import { readMachines } from '../folder/machines.ts';
import {
  addVersionsToLeak,
  recordsOf,
  saveLeak,
  savePolicyBeforeActivation,
} from '../../shared/fleet-folder/records.ts';
import { type Root, trustedRoots } from '../../shared/fleet-folder/roots.ts';
import { closeHandoverWindows, finishSetup, provision, rootInSetupOf, sourceAmong } from '../machines/handover.ts';
import { demandOldMachine } from './leak-source.ts';
import { lookAt } from '../state/look.ts';
import { measurementsOf } from '../machines/machines.ts';
import { changePolicy, readPolicy } from '../policy/change-policy.ts';
import { activation, type Change, registration } from '../policy/change.ts';
import { allowedComposeHashes, policyCopy } from '../policy/store-contents.ts';
import { answersOnAdminPort, listedNamesByMeasurement, type Replica } from '../state/replicas.ts';
import { refused, type Run } from '../run.ts';
import { isSameRoot, trustRootInSetup } from '../state/trusted-roots.ts';

/**
 * Has a new machine join an old one, and create the root that follows the leak in the same call. A repeated run finds
 * that root again.
 */
export async function makeRoot(run: Run, maker: Replica): Promise<void> {
  const { fleet } = run;
  const epoch = openLeak(fleet).rootEpoch;
  const trusted = trustedRoots(fleet);
  // Until the new root exists, every version so far pins the leaked one. A version that is allowed later may pin either.
  if (trusted.length <= epoch) {
    const earlier = versionsBeforeRoot(await readPast(fleet.policy), epoch);
    await addVersionsToLeak(fleet, [...(await allowedComposeHashes(fleet)), ...earlier]);
  }
  const madeEarlier = await rootInSetupOf(maker);
  // A root without evidence was not made by this machine. It may come from a backup.
  if (madeEarlier?.attestation === '') throw askForEmptyDisk(maker);
  if (madeEarlier === null) await demandOldMachine(run);
  await preparePolicy(run, epoch, trusted[0]);
  const old = await lookAt(run, 'leaving');
  await closeHandoverWindows(run, old);
  const root = madeEarlier ?? (await joinAndCreateRoot(run, maker, old, epoch));
  await trustRootInSetup(run, epoch, root, maker);
  if (trusted[epoch] !== undefined && !isSameRoot(root, trusted[epoch]) && run.without.length > 0)
    run.say(
      `If a machine that you have left out made the earlier root, deploy it again on an empty disk before you use it: ${DEPLOY_AGAIN}.`,
    );
  await finishSetup(run, maker);
}

/**
 * Makes the policy ready for a new root at this epoch. A fleet that has never rotated must register its first root. A
 * root that was prepared for this epoch before the leak is withdrawn, since the old machines hold it.
 */
async function preparePolicy(run: Run, epoch: number, firstRoot: Root | undefined): Promise<void> {
  if (firstRoot !== undefined && epoch === 1)
    await changePolicy(run, registration(0, firstRoot), () => oldMachinesShowing(run, 0, 'unregistered'));
  const withdrawal: Change = {
    code: 'WITHDRAW_ROOT',
    subject: String(epoch),
    edits: [{ kind: 'withdraw-root', epoch }],
  };
  await changePolicy(run, withdrawal, () => oldMachinesShowing(run, epoch, 'registered'));
}

/**
 * Names the old machines that show the root of this epoch in this state. They are asked only if the commands cannot read
 * the policy, since nothing else can then tell whether the edit was made. Otherwise the result is empty.
 */
async function oldMachinesShowing(run: Run, epoch: number, rootState: string): Promise<string[]> {
  if ((await readPolicy(run)) !== null) return [];
  const old = (await lookAt(run, 'leaving')).filter(answersOnAdminPort);
  return old.filter(({ port }) => port.roots[epoch]?.state === rootState).map(({ name }) => name);
}

async function joinAndCreateRoot(run: Run, maker: Replica, old: readonly Replica[], epoch: number): Promise<Root> {
  const source = await sourceAmong(run, old);
  run.say(`Having ${maker.name} join ${source.name}, and create root epoch ${epoch}.`);
  await provision(run, maker, source, true);
  const root = await rootInSetupOf(maker);
  if (root === null) throw refused(`${maker.name} has lost its keys just now: repeat this command`);
  return root;
}

/**
 * Puts the new root in force, and checks that the new machines know of the leak. Until that root is backed up, a copy of
 * the earlier policy is kept, which is the way back if it is lost.
 * @param wasActive true if an earlier run has activated the root, so that the present policy is not the one to keep
 */
export async function activateAfterLeak(run: Run, epoch: number, root: Root, wasActive: boolean): Promise<void> {
  const policy = wasActive ? null : await policyCopy(run.fleet);
  if (policy !== null) await savePolicyBeforeActivation(run.fleet, policy);
  await noteRemovals(run);
  await changePolicy(run, await replacement(run, epoch, root), () => newMachinesBehind(run));
  // The request for the root was plain HTTP, so somebody could have removed the mention of the leak from it.
  for (const { name, port } of (await lookAt(run, 'listed')).filter(answersOnAdminPort))
    if (port.roots[epoch - 1]?.leaked !== true || !isSameRoot(port.roots[epoch], root))
      throw refused(
        `${name} does not have the verified root with its leak record. Replace every replica in ${run.fleet.path} by a new one, and repeat this command`,
      );
}

/** Backs the new root up, checks who has got it, and retires the old machines. */
export async function leaveOldMachines(run: Run, epoch: number): Promise<void> {
  const { fleet, say } = run;
  say(await ensureBackup(run, true));
  await savePolicyBeforeActivation(fleet, null);
  await checkHandovers(run, epoch);
  await retireOldMachines(run, epoch);
  await saveLeak(fleet, { ...openLeak(fleet), machines: [] });
}

/** Comes before the activation, since the policy no longer shows these versions afterwards. */
async function noteRemovals({ fleet }: Run): Promise<void> {
  const { leak } = recordsOf(fleet);
  const allowed = (await allowedComposeHashes(fleet)).filter((hash) => leak?.versions.includes(hash));
  if (leak !== null && allowed.length > 0)
    await saveLeak(fleet, { ...leak, removed: [...new Set([...(leak.removed ?? []), ...allowed])] });
}

/** One change removes the old machines and versions and activates the root, so that none is ever allowed beside the new root. */
async function replacement(run: Run, epoch: number, root: Root): Promise<Change> {
  const { fleet } = run;
  const kept = [...listedNamesByMeasurement(fleet).keys()];
  const known = readMachines(fleet).flatMap(measurementsOf);
  const knownApps = [...[...readApps(fleet).values()].map(({ id }) => id), ...(run.withoutApps ?? [])];
  // A store also has applications that the fleet file does not name. On a chain, those stop the activation.
  const versions = fleet.policy === null ? [] : (recordsOf(fleet).leak?.versions ?? []);
  return {
    code: 'REPLACE_LEAKED_ROOT',
    subject: String(epoch),
    edits: [
      { kind: 'remove-other-kmss', kept, known },
      { kind: 'end-stays', epoch },
      ...registration(epoch, root).edits,
      ...(await listsOf(run, epoch)),
      ...(versions.length === 0 ? [] : [{ kind: 'remove-leaked-versions', versions } as const]),
      ...removalsBeforeRoot(fleet, epoch),
      ...allowancesWithActivation(run, epoch),
      { ...activation(epoch, root, null), knownApps },
    ],
  };
}

async function newMachinesBehind(run: Run): Promise<string[]> {
  const replicas = await lookAt(run, 'listed');
  // A new machine that is ready, and has answered on its admin port, serves the new root. One is enough, since the
  // others join later.
  const isInForce = replicas.some((one) => answersOnAdminPort(one) && one.isReady);
  return isInForce ? [] : replicas.map(({ name }) => name);
}
