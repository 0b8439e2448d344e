// Changes the policy, one step at a time. The commands edit the policy themselves if fleet.toml names its files or its
// database in `policyFiles`. Otherwise, as on a chain, they tell a person what to change.
import type { PolicyParts } from '../../../kms/policy/file/policy-format.js';
import { activateRoot, allowKms, registerRoot } from '../../policy/changes.js';
import type { PolicyDocument } from '../../policy/document.js';
import { editPolicies, loadPolicy } from '../../policy/edit.js';
import { shellWord } from '../../shell-word.js';
import { demandPolicyFilesInForce } from '../state/demand.js';
import { type Code, type Finding, finding, PersonMustAct } from '../finding.js';
import { type FleetFile, hasDatabase } from '../../shared/fleet-file/fleet-file.js';
import type { Machine } from '../folder/machines.js';
import { readNamedFile } from '../../shared/fleet-folder/named-files.js';
import { rootFile } from '../../shared/fleet-folder/paths.js';
import type { Root } from '../../shared/fleet-folder/roots.js';
import { mergeAdvice } from '../judge/policy-in-force.js';
import { measurementsOf } from '../machines/machines.js';
import { notePendingEdit } from './pending-edits.js';
import { type AllowedVersion, versionsIn } from './policy-versions.js';
import { pollUntil, refused, type Run } from '../run.js';

const HOW_TO_SEND = '"Change the policy" in docs/guides/policy-service.md shows how to send a policy file.';

/** Says how an edited policy comes into force. A database needs no such step. */
export const sendingAdvice = (fleet: FleetFile): string[] => (hasDatabase(fleet) ? [] : [HOW_TO_SEND]);

export interface PolicyStep {
  readonly code: Code;
  readonly subject: string;
  /** The change in words, such as "activate root epoch 2". */
  readonly order: string;
  /** The arguments of each `dstack chain` command that makes the change in a contract. */
  readonly onChain: readonly string[];
  /** Makes the change in a policy. A second call changes nothing. */
  readonly edit: (policy: PolicyDocument) => void;
  /** Names the replicas that do not follow the change yet. */
  readonly behind?: () => Promise<readonly string[]>;
}

/**
 * Makes a step's change in the policy files, if there are any and they lack it. It then waits until the replicas follow
 * the change, if the step says how to check that.
 * @throws PersonMustAct if a replica still does not follow it
 */
export async function changePolicy(run: Run, step: PolicyStep): Promise<void> {
  const { fleet, say } = run;
  const { order: changeInWords, edit, behind: replicasBehind } = step;
  const { policyFiles } = fleet;
  const isChangedByEdit = (policy: PolicyDocument): boolean => {
    const before = policy.text;
    edit(policy);
    return policy.text !== before;
  };
  if ((await Promise.all(policyFiles.map(loadPolicy))).some(isChangedByEdit)) {
    const { warning } = await demandPolicyFilesInForce(run);
    if (warning !== null) say(warning);
    say(`Changing the policy: ${changeInWords}.`);
    if (!hasDatabase(fleet)) await notePendingEdit(fleet, edit);
    await editPolicies(policyFiles, edit);
  }
  const namesBehind =
    replicasBehind === undefined ? [] : await pollUntil(replicasBehind, (found) => found.length === 0);
  if (namesBehind.length === 0) return;
  const wait = `The change is not in force yet on ${namesBehind.join(', ')}. Repeat this command when it is.`;
  throw new PersonMustAct(await askForPolicyChange(run, step, wait));
}

/**
 * Returns the finding that tells a person what to do about a change that is not in force: make it, check the service of
 * the database, or send the edited file. A file that could not be compared with the policy in force must first be
 * merged with it.
 * @param moreLines further lines of the message
 * @throws Stopped for any other fault of the policy in force, as when the workstation's file is older
 */
export async function askForPolicyChange(
  run: Run,
  step: PolicyStep,
  ...moreLines: readonly string[]
): Promise<Finding> {
  const { fleet } = run;
  if (fleet.policyFiles.length === 0)
    return finding(step.code, step.subject, [...instructions(fleet, step), ...moreLines]);
  const files = fleet.policyFiles.join(' and ');
  const { isCompared } = await demandPolicyFilesInForce(run);
  if (hasDatabase(fleet))
    return finding('POLICY_SILENT', files, [
      `The database has this change: ${step.order}. Check that the policy service runs, and reads ${files}.`,
      ...moreLines,
    ]);
  const send = `Bring ${files} to the policy service or the replicas with send-policy, and check that the service runs. The change is: ${step.order}. ${HOW_TO_SEND}`;
  if (isCompared) return finding('POLICY_UNDELIVERED', files, [send, ...moreLines]);
  const merge = `First fetch the file that is in force, since no replica shows it and ${files} was not compared with it. ${mergeAdvice(files)}`;
  return finding('POLICY_DIFFERS', files, [merge, send, ...moreLines]);
}

export const isOnChain = ({ config }: FleetFile): boolean => config.authApi.type === 'chain';

/** Tells a person how to make a change that the commands cannot make. */
export function instructions(fleet: FleetFile, { order, onChain }: PolicyStep): readonly string[] {
  if (!isOnChain(fleet)) return [`Change the policy: ${order}.`];
  const commands =
    onChain.length === 1 ? 'the following command prints' : 'each of these commands prints, in this order';
  return [
    `Change the policy: ${order}. Send the transactions that ${commands}:`,
    ...onChain.map((words) => `  dstack chain ${words} --config ${shellWord(fleet.path)}`),
    'Behind a timelock, repeat a command after the delay until it says that nothing is left to send.',
    'If you have sent them, wait until the chain has confirmed them.',
  ];
}

export const measurementsInWords = (measurements: readonly string[]): string =>
  measurements.map((one) => `measurement ${one}`).join(' and ');

export function allowKmsStep(machine: Machine): PolicyStep {
  const { name, osImage } = machine;
  const measurements = measurementsOf(machine);
  const options = measurements.map((one) => `--mr-aggregated ${one}`).join(' ');
  return {
    code: 'ALLOW_KMS',
    subject: name,
    order: `allow the KMS ${name}, with ${measurementsInWords(measurements)} and OS image ${osImage}`,
    onChain: [`register --os-image ${osImage} ${options} --kms-device <device id of its host>`],
    edit: (policy) => measurements.forEach((one) => allowKms(policy, one, osImage)),
  };
}

/**
 * The step that registers a root's public keys in the policy, without activating it.
 * @param entries for a policy contract, the options of `dstack chain register` that allow OS images, KMSs and devices
 * in that root epoch
 */
export function registrationStep(fleet: FleetFile, epoch: number, root: Root, entries = ''): PolicyStep {
  const file = `--roots ${shellWord(rootFile(fleet, epoch))} --evidence-url <where you publish that file>`;
  return {
    code: 'REGISTER_ROOT',
    subject: String(epoch),
    order: `register root epoch ${epoch} from ${rootFile(fleet, epoch)}`,
    onChain: [`register --root-epoch ${epoch} ${file} ${entries}`.trim()],
    edit: (policy) => registerRoot(policy, epoch, { caPubkey: root.ca_pubkey, k256Pubkey: root.k256_pubkey }),
  };
}

/**
 * The step that makes a registered root the policy's current one.
 * @param entries for a policy contract, the options of `dstack chain register` that allow OS images, KMSs and devices
 * in that root epoch
 */
export function activationStep(fleet: FleetFile, epoch: number, entries: string): PolicyStep {
  return {
    code: 'ACTIVATE_ROOT',
    subject: String(epoch),
    order: `activate root epoch ${epoch}${isOnChain(fleet) ? ', which cannot be undone' : ''}`,
    onChain: [`register --root-epoch ${epoch} --activate ${entries}`.trim()],
    edit: (policy) => activateRoot(policy, epoch),
  };
}

/** Reads each policy file, or the database. The result is empty if fleet.toml names neither. */
export async function policiesOf({ policyFiles }: FleetFile): Promise<PolicyParts[]> {
  return (await Promise.all(policyFiles.map(loadPolicy))).map((policy) => policy.review().parts);
}

/**
 * Checks that this part of every policy can be read, so that a malformed part is not reported as a wrong value.
 * @param heading the line that precedes the policy's mistakes in the error
 * @throws CommandError REFUSED
 */
export async function demandReadablePart(fleet: FleetFile, part: 'general' | 'apps', heading: string): Promise<void> {
  for (const path of fleet.policyFiles) {
    const { parts, problems } = (await loadPolicy(path)).review();
    if (parts[part] === null) throw refused(heading, ...problems.map((problem) => `${path}: ${problem}`));
  }
}

/** The measurements that the policy files allow for a KMS. */
export async function allowedKmsMeasurements(fleet: FleetFile): Promise<readonly string[]> {
  return (await policiesOf(fleet)).flatMap(({ kms }) => [...(kms?.mrAggregated ?? [])]);
}

/** The versions of applications that the policy files allow. */
export async function allowedVersions(fleet: FleetFile): Promise<AllowedVersion[]> {
  return (await policiesOf(fleet)).flatMap(versionsIn);
}

export async function allowedComposeHashes(fleet: FleetFile): Promise<string[]> {
  return [...new Set((await allowedVersions(fleet)).map(({ hash }) => hash))];
}

/** The text of the first policy file, or an export of the database. Returns null if the commands cannot read the policy. */
export async function policyCopy(fleet: FleetFile): Promise<string | null> {
  const [place] = fleet.policyFiles;
  if (place === undefined) return null;
  if (!hasDatabase(fleet)) return readNamedFile(place);
  const { exportOf } = await import('../../policy/transfer.js');
  return exportOf(await loadPolicy(place));
}
