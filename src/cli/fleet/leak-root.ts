// Makes the root that follows a leak, and puts it in force.
import { endStays, revokeKms, withdrawRoot } from '../policy/changes.js';
import { listsOf } from './chain-lists.js';
import { finding, PersonMustAct } from './finding.js';
import { closeWindows, finish, provision, setupOf, sourceAmong } from './handover.js';
import type { Leak } from './leak-file.js';
import { demandOldMachine } from './leak-source.js';
import { measurementsOf, readMachines } from './machines.js';
import { activationStep, changePolicy, type PolicyStep, registration } from './policy-steps.js';
import { isAdministered, listedMachines, lookAt, type Replica, serves } from './replicas.js';
import { refused, type Run } from './run.js';
import { isSameRoot, type Root, trustedRoots, trustRoot } from './trusted-roots.js';

/** One new machine joins an old one, and creates the root in the same call. */
export async function makeRoot(run: Run, replicas: readonly Replica[], leak: Leak): Promise<Root> {
  const { fleet, say } = run;
  const epoch = leak.rootEpoch;
  const [first, verified] = [trustedRoots(fleet)[0], trustedRoots(fleet)[epoch]];
  const serving = replicas.find(serves);
  if (serving !== undefined && verified !== undefined) return verified;
  const [maker] = replicas;
  if (maker === undefined) throw refused('no replica is left to ask');
  let root = serving === undefined ? await setupOf(maker) : null;
  // A backup may have been restored to it.
  const spoiled = serving ?? (root?.attestation === '' ? maker : undefined);
  if (spoiled !== undefined) {
    const text = `${spoiled.name} has keys, and no root of its own making was verified. Deploy it again on an empty disk, and repeat this command.`;
    throw new PersonMustAct(finding('SPOILED_DISK', spoiled.name, text));
  }
  if (root === null) await demandOldMachine(run, leak);
  // Only the old machines can tell whether a person has made a change.
  const thoseWith =
    (at: number, state: string): NonNullable<PolicyStep['behind']> =>
    async () =>
      (fleet.policyFiles.length > 0 ? [] : await lookAt(run, 'leaving'))
        .filter((one) => isAdministered(one) && one.port.roots[at]?.state === state)
        .map(({ name }) => name);
  if (first !== undefined && epoch === 1)
    await changePolicy(run, { ...registration(fleet, 0, first), behind: thoseWith(0, 'unregistered') });
  await changePolicy(run, {
    code: 'WITHDRAW_ROOT',
    subject: String(epoch),
    order: `withdraw the root that was prepared as epoch ${epoch} before the leak`,
    onChain: [`revoke --root-epoch ${epoch}`],
    edit: (policy) => withdrawRoot(policy, epoch),
    behind: thoseWith(epoch, 'registered'),
  });
  const old = await lookAt(run, 'leaving');
  await closeWindows(run, old);
  if (root === null) {
    const source = await sourceAmong(run, old);
    say(`Having ${maker.name} join ${source.name}, and create root epoch ${epoch}.`);
    await provision(run, maker, source, true);
    root = await setupOf(maker);
  }
  if (root === null) throw refused(`${maker.name} has lost its keys just now: repeat this command`);
  await trustRoot(run, epoch, root, measurementsOf(maker));
  await finish(run, maker);
  return root;
}

/** It is one edit, so that no old machine is ever listed beside the new root. */
export async function activateAfterLeak(run: Run, epoch: number, root: Root): Promise<void> {
  const { fleet } = run;
  const kept = listedMachines(fleet);
  const { options } = await listsOf(run, epoch);
  const steps = [registration(fleet, epoch, root, options), activationStep(fleet, epoch, options)];
  const old = readMachines(fleet).flatMap((machine) => measurementsOf(machine).filter((one) => !kept.has(one)));
  await changePolicy(run, {
    code: 'REPLACE_LEAKED_ROOT',
    subject: String(epoch),
    order: `remove every KMS but the new ones, end all stays, ${steps.map(({ order }) => order).join(', and ')}`,
    onChain: [`revoke --mr-aggregated ${old.join(' --mr-aggregated ')}`, ...steps.flatMap(({ onChain }) => onChain)],
    edit(policy) {
      const { kms, general } = policy.review().parts;
      for (const listed of kms?.mrAggregated ?? []) if (!kept.has(listed)) revokeKms(policy, listed);
      // A later stay is the operator's way to save data.
      if (general?.currentRootEpoch === epoch) return;
      endStays(policy);
      // Another workstation may have prepared a root on the old machines since.
      withdrawRoot(policy, epoch);
      for (const { edit } of steps) edit(policy);
    },
    async behind() {
      const replicas = await lookAt(run, 'listed');
      return replicas.some((one) => isAdministered(one) && one.isReady) ? [] : replicas.map(({ name }) => name);
    },
  });
  // The request for the root was plain HTTP, so somebody could have changed it.
  for (const { name, port } of (await lookAt(run, 'listed')).filter(isAdministered))
    if (port.roots[epoch - 1]?.leaked !== true || !isSameRoot(port.roots[epoch], root))
      throw refused(
        `the root of ${name} does not mark the leak. Replace every replica in ${fleet.path} once more, with release 0.4 or later, and repeat this command`,
      );
}
