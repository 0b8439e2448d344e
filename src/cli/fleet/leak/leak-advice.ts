// The advice for each step after the leak of a root. The planner and rotate-leaked.ts decide when to give it.
import { allowAdvice } from '../apps/versions.ts';
import { LOSE_MUTUAL_TLS } from '../../delayed-effects.ts';
import { type Finding, finding, PersonMustAct } from '../finding.ts';
import { type FleetFile, hasDatabase, type ReplicaEntry } from '../../shared/fleet-file/fleet-file.ts';
import { type Machine, readMachines } from '../folder/machines.ts';
import { caFile, currentCaFile, policyBeforeActivationFile } from '../../shared/fleet-folder/paths.ts';
import { recordsOf } from '../../shared/fleet-folder/records.ts';
import type { Root } from '../../shared/fleet-folder/roots.ts';
import { AFTER_LEAK, isReplacingRoot } from './open-leak.ts';
import { policyOptions } from '../../shared/fleet-file/policy-places.ts';
import type { AllowedVersion } from '../policy/policy-versions.ts';
import { isInFleetFile, namesOf, type Serving } from '../state/replicas.ts';
import type { TokenKeys } from '../rotation/token-keys.ts';

export const UNREAD_POLICY =
  'The new root was activated without a change of this folder, so it is not checked that the earlier versions are revoked. Revoke every earlier version yourself, with `dstack chain revoke`.';

/** For as long as no mark in the policy stops `dstack env seal`. */
export const SEAL_NOTHING =
  'Tell the owners of all applications to seal no secret until the new root is active, since the thief could open it.';

export const MOVE_APPLICATIONS =
  'Deploy the gateway and then each application with the new root as their pin and with the addresses of the new replicas, on fresh disks and with new secrets. Before that, copy all data out of the running guests: see "Leave the leaked root" in docs/guides/after-a-leak.md.';

/**
 * Asks the operator to replace every replica in fleet.toml, and says what must be done before that.
 * @param existing the machines that fleet.toml lists and whose files are written already
 * @param isLastLeakOpen true if the last leak's root is replaced, and its final step is not taken
 */
export function askForNewMachines(
  fleet: FleetFile,
  existing: readonly Machine[],
  isLastLeakOpen: boolean,
): PersonMustAct {
  const lines = [SEAL_NOTHING];
  if (fleet.config.identity.issuer !== null)
    lines.push(
      `Stop Vault and the clouds from trusting this KMS's tokens: see "After a leak" in docs/guides/tokens.md.`,
      'If they may have cached the keys that verify those tokens, change identity.issuer under [settings.core] too.',
    );
  // A machine pins the CAs of its policy service in its measured settings, so a leaked CA must be replaced before the
  // machine is made.
  if (fleet.config.authApi.type === 'webhook')
    lines.push(
      "If the thief may have the key of the policy service's CA or a login that edits the policy, replace those before you go on. The new machines will trust that CA for as long as they exist.",
      'For those steps, see "Take the policy back" in docs/guides/after-a-leak.md.',
    );
  lines.push(
    `Replace every [[replica]] in ${fleet.path} by one with a new name and new addresses. Leave the old machines running.`,
  );
  if (existing.length > 0) lines.push(`These entries are not new: ${namesOf(existing)}.`);
  if (fleet.replicas.some(({ isAdopted }) => isAdopted)) lines.push('No new entry may have `adopted = true`.');
  lines.push(
    fleet.config.backup === null
      ? 'In the same file, replace machine.image if that image caused the leak.'
      : "In the same file, replace each backup holder's key that may have leaked, and machine.image if that image caused the leak.",
  );
  lines.push('Then repeat this command, which only then records the leak.');
  if (isLastLeakOpen) lines.push('To finish the steps after the last leak instead, add --activate.');
  return new PersonMustAct(finding('OLD_MACHINES_LISTED', '', lines));
}

/** Asks the operator for a newer copy of the fleet's folder, because these old machines serve a root that it lacks. */
export function askForNewestFolder(machines: readonly Machine[]): PersonMustAct {
  const leaveOut = machines.map(({ name }) => `--without ${name}`).join(' ');
  const lines = [
    `The leak is not recorded yet, because this folder may be an old copy: it has not verified the root that is served by ${namesOf(machines)}.`,
    'If a colleague has rotated the root, take the steps after the leak in their folder. If that folder is lost, see `dstack fleet recover --help`.',
    `If you are sure that nobody has rotated the root, those addresses lead to other machines. Check where they lead, or add ${leaveOut}.`,
  ];
  return new PersonMustAct(finding('OTHER_MACHINE', machines[0]?.name ?? '', lines));
}

/** Asks the operator to take these entries out of fleet.toml, since they hold up the steps after a recorded leak. */
export function askToRemoveEntries({ path }: FleetFile, entries: readonly ReplicaEntry[]): PersonMustAct {
  return new PersonMustAct(
    finding('OLD_MACHINES_LISTED', '', [
      `The steps after the leak cannot go on while ${path} lists a replica that is adopted or from before the leak: ${namesOf(entries)}.`,
      'Remove each such [[replica]], so that the file lists the new machines and no other, and repeat this command.',
    ]),
  );
}

/**
 * The warning for a fleet file in which every entry is new, or null. An ordinary replacement looks like that, and so
 * does the first step after a leak, of which nothing is recorded yet.
 */
export function unrecordedLeakWarning(fleet: FleetFile): string | null {
  const machines = readMachines(fleet);
  const isAllNew =
    fleet.replicas.length > 0 && machines.length > 0 && !machines.some((one) => isInFleetFile(fleet, one));
  if (!isAllNew || isReplacingRoot(recordsOf(fleet).leak)) return null;
  return `Warning: if the root has leaked, use \`${AFTER_LEAK}\`, and deploy no machine of \`dstack fleet apply\`. Those machines get the present root.`;
}

/**
 * Asks the operator to replace the new machines once more, because these keys of fleet.toml have changed since their
 * files were written.
 */
export function askForOtherMachines({ path }: FleetFile, changedKeys: readonly string[]): PersonMustAct {
  return new PersonMustAct(
    finding('OLD_MACHINES_LISTED', '', [
      `These values in the fleet file have changed since the deployment files of the new machines were written: ${changedKeys.join(', ')}. A machine cannot change after that.`,
      'If you did not mean to change them, undo that, and repeat this command.',
      `Otherwise replace every [[replica]] in ${path} by one with a new name and new addresses, and run \`${AFTER_LEAK}\`. That gives up any root that the new machines have made, and its pin.`,
    ]),
  );
}

export function askToActivateAfterLeak(fleet: FleetFile, epoch: number, root: Root): PersonMustAct {
  const command = `${AFTER_LEAK} --activate`;
  const lines = [
    `Root epoch ${epoch} is made and verified. From its activation on, the old KMSs serve nothing, no earlier version is allowed, and no dstack guest with the old pin boots.`,
    `Until then, ${currentCaFile(fleet)} is the certificate of the leaked root. The new pin is --root-ca ${root.ca_pubkey}, an option of \`dstack init\`.`,
    `Running guests keep their keys, so restart none before its data is copied out. ${LOSE_MUTUAL_TLS}`,
    ...allowAdvice(fleet),
    `Run \`${command}\`.`,
  ];
  return new PersonMustAct(finding('NEXT_COMMAND', '', lines, command));
}

/** Tells the operator how to recover when the new root was activated, and no machine has it any more. */
export function reportLostRoot(fleet: FleetFile, epoch: number): PersonMustAct {
  const copy = fleet.policy !== null ? `, which is ${policyBeforeActivationFile(fleet)}` : '';
  return new PersonMustAct(
    finding('NEW_ROOT_LOST', '', [
      `No new machine that was asked serves root epoch ${epoch}. If one that you have left out has that root, start it, and repeat this command without leaving it out. If a backup has that root, have its holders restore it to a new machine with \`dstack kms restore\`: see docs/guides/disaster-recovery.md.`,
      'Take the following steps only if no machine and no backup has that root. They do not work on a chain, since a contract cannot go back.',
      `Put back the policy from before the activation${copy}. Add to it every revocation that was made since, and then put it in force. Until the next activation, it allows the old KMSs and the leaked root again.`,
      hasDatabase(fleet)
        ? `The command that puts it in force is \`dstack policy import <that file> --replace <the newest revision> ${policyOptions(fleet)}\`.`
        : `A policy with a revision first needs \`dstack policy renumber --after <the highest revision so far> ${policyOptions(fleet)}\`.`,
      `Remove ${caFile(fleet, epoch)} if it exists.`,
      'Then repeat this command, which makes another root.',
    ]),
  );
}

export function newRootSummaryLines(
  fleet: FleetFile,
  epoch: number,
  replicas: readonly Serving[],
  tokenKeys: TokenKeys | null,
): string[] {
  const urls = replicas.map(({ url }) => url).join(', ');
  const lines = [`Root epoch ${epoch} is served at ${urls}. Its certificate is ${currentCaFile(fleet)}.`];
  if (tokenKeys !== null)
    lines.push(
      `Take all published token keys down, since the thief can sign tokens with those of the leaked root. Set the relying parties up again, with the keys in ${tokenKeys.folder}.`,
    );
  return lines;
}

/**
 * Asks the operator to deploy the applications under the new root, and names the command for the last step.
 * @param versions those that had the leaked keys, and that the policy still allows or does not bar yet
 * @param onLeakedRoot the findings about applications that still use a leaked root
 */
export function askToMoveApplications(
  fleet: FleetFile,
  summary: readonly string[],
  versions: { readonly stillAllowed: readonly AllowedVersion[]; readonly unbarred: readonly string[] },
  onLeakedRoot: readonly Finding[],
): PersonMustAct {
  const command = `${AFTER_LEAK} ${fleet.policy !== null ? '--revoke' : '--activate'}`;
  const { stillAllowed, unbarred } = versions;
  const removed = unbarred.filter((hash) => !stillAllowed.some((one) => one.hash === hash));
  const lines = [
    ...new Set(
      stillAllowed.map(({ appId, hash }) => `Version ${hash} of ${appId} had the leaked keys, and is allowed.`),
    ),
    ...removed.map((hash) => `Version ${hash} had the leaked keys. It is not allowed, but not barred for good yet.`),
    `When all data is out of the old guests, run \`${command}\`.`,
  ];
  return new PersonMustAct(
    finding('NOTE', '', [...summary, MOVE_APPLICATIONS]),
    ...onLeakedRoot,
    finding('NEXT_COMMAND', '', lines, command),
  );
}

/**
 * The last sentences after a leak. They claim that nothing from before the leak is allowed only if the commands can
 * read the policy, and no audit records were missing.
 */
export function closingWords(fleet: FleetFile, hasCheckedVersions: boolean): string[] {
  if (!hasCheckedVersions)
    return ['The steps are finished. You have vouched for the revocations, which this command cannot check.'];
  if (recordsOf(fleet).uncheckedLeaks.length > 0)
    return ['The known versions are revoked, but audit records were missing: run `dstack fleet status`.'];
  if (fleet.policy === null)
    return [
      `No machine from before the leak is allowed any more, and no such version of an application in ${fleet.path}.`,
    ];
  return ['No machine and no version from before the leak is allowed any more.'];
}

/** Asks the operator to deploy a new machine again, because its disk has keys that these steps have not verified. */
export function askForEmptyDisk({ name }: Pick<Machine, 'name'>): PersonMustAct {
  const text = `${name} has keys already, but no new root from it was verified here. Deploy it again on an empty disk, and repeat this command. See "Deploy a machine again" in docs/guides/disaster-recovery.md.`;
  return new PersonMustAct(finding('SPOILED_DISK', name, text));
}
