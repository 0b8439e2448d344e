// Makes the root that follows a leak, and puts it in force.
import { endStays, revokeKms, withdrawRoot } from '../policy/changes.js';
import { listsOf } from './chain-lists.js';
import { finding, PersonMustAct } from './finding.js';
import { closeWindows, finishSetup, provision, rootInSetupOf, sourceAmong } from './handover.js';
import type { Leak } from './leak-file.js';
import { demandOldMachine } from './leak-source.js';
import { lookAt } from './look.js';
import { measurementsOf, readMachines } from './machines.js';
import { activationStep, changePolicy, type PolicyStep, registrationStep } from './policy-steps.js';
import { isAdministered, listedMachines, type Replica, serves } from './replicas.js';
import { refused, type Run } from './run.js';
import { isSameRoot, type Root, trustedRoots, trustRoot } from './trusted-roots.js';

/** One new machine joins an old one, and creates the root in the same call. A repeated run finds that root again. */
export async function makeRoot(run: Run, replicas: readonly Replica[], leak: Leak): Promise<Root> {
  const epoch = leak.rootEpoch;
  const trusted = trustedRoots(run.fleet);
  const serving = replicas.find(serves);
  if (serving !== undefined) {
    const verified = trusted[epoch];
    if (verified === undefined) throw spoiledDisk(serving);
    return verified;
  }
  const [maker] = replicas;
  if (maker === undefined) throw refused('no replica is left to make the new root. Name fewer with --without');
  const madeEarlier = await rootInSetupOf(maker);
  // A root without evidence was not made by this machine. It may come from a backup.
  if (madeEarlier?.attestation === '') throw spoiledDisk(maker);
  if (madeEarlier === null) await demandOldMachine(run, leak);
  await preparePolicy(run, epoch, trusted[0]);
  const old = await lookAt(run, 'leaving');
  await closeWindows(run, old);
  const root = madeEarlier ?? (await joinAndCreate(run, maker, old, epoch));
  await trustRoot(run, epoch, root, measurementsOf(maker));
  await finishSetup(run, maker);
  return root;
}

function spoiledDisk({ name }: Replica): PersonMustAct {
  const text = `${name} has keys already, but no new root from it was verified here. Deploy it again on an empty disk, and repeat this command.`;
  return new PersonMustAct(finding('SPOILED_DISK', name, text));
}

/** The policy must know the first root, and must have no root in the place of the new one. */
async function preparePolicy(run: Run, epoch: number, firstRoot: Root | undefined): Promise<void> {
  if (firstRoot !== undefined && epoch === 1)
    await changePolicy(run, {
      ...registrationStep(run.fleet, 0, firstRoot),
      behind: () => oldMachinesShowing(run, 0, 'unregistered'),
    });
  await changePolicy(run, {
    code: 'WITHDRAW_ROOT',
    subject: String(epoch),
    order: `withdraw the root that was prepared as epoch ${epoch} before the leak`,
    onChain: [`revoke --root-epoch ${epoch}`],
    edit: (policy) => withdrawRoot(policy, epoch),
    behind: () => oldMachinesShowing(run, epoch, 'registered'),
  });
}

/**
 * Names the old machines that show a root epoch in this state. They are asked only if a person edits the policy, since
 * nothing else can then tell whether the edit was made.
 */
async function oldMachinesShowing(run: Run, epoch: number, state: string): Promise<string[]> {
  if (run.fleet.policyFiles.length > 0) return [];
  const old = (await lookAt(run, 'leaving')).filter(isAdministered);
  return old.filter(({ port }) => port.roots[epoch]?.state === state).map(({ name }) => name);
}

async function joinAndCreate(run: Run, maker: Replica, old: readonly Replica[], epoch: number): Promise<Root> {
  const source = await sourceAmong(run, old);
  run.say(`Having ${maker.name} join ${source.name}, and create root epoch ${epoch}.`);
  await provision(run, maker, source, true);
  const root = await rootInSetupOf(maker);
  if (root === null) throw refused(`${maker.name} has lost its keys just now: repeat this command`);
  return root;
}

/** Puts the new root in force, and checks that the new machines know of the leak. */
export async function activateAfterLeak(run: Run, epoch: number, root: Root): Promise<void> {
  await changePolicy(run, await replacementStep(run, epoch, root));
  // The request for the root was plain HTTP, so somebody could have removed the mention of the leak from it.
  for (const { name, port } of (await lookAt(run, 'listed')).filter(isAdministered))
    if (port.roots[epoch - 1]?.leaked !== true || !isSameRoot(port.roots[epoch], root))
      throw refused(
        `${name} does not have the verified root with its leak record. Replace every replica in ${run.fleet.path} once more, with dstack-node 0.4 or later, and repeat this command`,
      );
}

/** One edit removes the old machines and activates the root, so that no old machine is ever allowed beside the new root. */
async function replacementStep(run: Run, epoch: number, root: Root): Promise<PolicyStep> {
  const { fleet } = run;
  const newMachines = listedMachines(fleet);
  const { options } = await listsOf(run, epoch);
  const registration = registrationStep(fleet, epoch, root, options);
  const activation = activationStep(fleet, epoch, options);
  const old = readMachines(fleet)
    .flatMap(measurementsOf)
    .filter((one) => !newMachines.has(one));
  return {
    code: 'REPLACE_LEAKED_ROOT',
    subject: String(epoch),
    order: `remove every KMS but the new ones, end all stays, ${registration.order}, and ${activation.order}`,
    onChain: [
      `revoke --mr-aggregated ${old.join(' --mr-aggregated ')}`,
      ...registration.onChain,
      ...activation.onChain,
    ],
    edit(policy) {
      const { kms, general } = policy.review().parts;
      for (const listed of kms?.mrAggregated ?? []) if (!newMachines.has(listed)) revokeKms(policy, listed);
      // A repeated run keeps the stays that were added after the activation. The operator uses them to save data.
      if (general?.currentRootEpoch === epoch) return;
      endStays(policy);
      // Another workstation may have prepared a root on the old machines since.
      withdrawRoot(policy, epoch);
      registration.edit(policy);
      activation.edit(policy);
    },
    async behind() {
      const replicas = await lookAt(run, 'listed');
      const isInForce = replicas.some((one) => isAdministered(one) && one.isReady);
      return isInForce ? [] : replicas.map(({ name }) => name);
    },
  };
}
