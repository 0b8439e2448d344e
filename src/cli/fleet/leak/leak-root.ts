// Makes the root that follows a leak, and puts it in force. The old machines are those from before the leak, which have
// left fleet.toml.
import { allowancesDue, removalsBeforeRoot } from '../apps/requests.js';
import { readApps } from '../folder/apps.js';
import { listsOf } from '../policy/chain-lists.js';
import { DEPLOY_AGAIN, finding, PersonMustAct } from '../finding.js';
import { readMachines } from '../folder/machines.js';
import { type Leak, recordsOf, saveLeak } from '../../shared/fleet-folder/records.js';
import { type Root, trustedRoots } from '../../shared/fleet-folder/roots.js';
import { closeHandoverWindows, finishSetup, provision, rootInSetupOf, sourceAmong } from '../machines/handover.js';
import { demandOldMachine } from './leak-source.js';
import { lookAt } from '../state/look.js';
import { measurementsOf } from '../machines/machines.js';
import { changePolicy, readPolicy } from '../policy/change-policy.js';
import { activation, type Change, registration } from '../policy/change.js';
import { allowedComposeHashes } from '../policy/store-contents.js';
import { answersOnAdminPort, listedNamesByMeasurement, type Replica, serves } from '../state/replicas.js';
import { refused, type Run } from '../run.js';
import { isSameRoot, trustRootInSetup } from '../state/trusted-roots.js';

/**
 * Returns the verified root that follows the leak. The first of the new machines joins an old one, and creates that
 * root in the same call. A repeated run finds that root again.
 * @param replicas the new machines
 */
export async function makeRoot(run: Run, replicas: readonly Replica[], leak: Leak): Promise<Root> {
  const epoch = leak.rootEpoch;
  const trusted = trustedRoots(run.fleet);
  // If a new machine serves already, it has its keys, and an earlier run must have verified the new root.
  const serving = replicas.find(serves);
  if (serving !== undefined) {
    const verified = trusted[epoch];
    if (verified === undefined) throw askForEmptyDisk(serving);
    return verified;
  }
  const [maker] = replicas;
  if (maker === undefined) throw refused('no replica is left to make the new root. Name fewer with --without');
  const madeEarlier = await rootInSetupOf(maker);
  // A root without evidence was not made by this machine. It may come from a backup.
  if (madeEarlier?.attestation === '') throw askForEmptyDisk(maker);
  if (madeEarlier === null) await demandOldMachine(run, leak);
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
  return root;
}

/** Asks the operator to deploy a new machine again, because its disk has keys that these steps have not verified. */
function askForEmptyDisk({ name }: Replica): PersonMustAct {
  const text = `${name} has keys already, but no new root from it was verified here. Deploy it again on an empty disk, and repeat this command. See "Deploy a machine again" in docs/guides/disaster-recovery.md.`;
  return new PersonMustAct(finding('SPOILED_DISK', name, text));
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

/** Puts the new root in force, and checks that the new machines know of the leak. */
export async function activateAfterLeak(run: Run, epoch: number, root: Root): Promise<void> {
  await noteRemovals(run);
  await changePolicy(run, await replacement(run, epoch, root), () => newMachinesBehind(run));
  // The request for the root was plain HTTP, so somebody could have removed the mention of the leak from it.
  for (const { name, port } of (await lookAt(run, 'listed')).filter(answersOnAdminPort))
    if (port.roots[epoch - 1]?.leaked !== true || !isSameRoot(port.roots[epoch], root))
      throw refused(
        `${name} does not have the verified root with its leak record. Replace every replica in ${run.fleet.path} by a new one, and repeat this command`,
      );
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
      ...allowancesDue(run, epoch),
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
