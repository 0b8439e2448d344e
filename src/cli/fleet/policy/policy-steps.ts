// Changes the policy, one step at a time. The commands edit the policy themselves if fleet.toml names its file or its
// database. Otherwise, as on a chain, they tell a person what to change.
import type { PolicyParts } from '../../../kms/policy/file/policy-format.js';
import { activateRoot, allowKms, registerRoot } from '../../policy/changes.js';
import type { PolicyDocument } from '../../policy/document.js';
import { editPolicy, loadPolicy } from '../../policy/edit.js';
import { shellWord } from '../../shell-word.js';
import { demandPolicyInForce } from '../state/demand.js';
import { type Code, type Finding, finding, PersonMustAct } from '../finding.js';
import { type FleetFile, hasDatabase } from '../../shared/fleet-file/fleet-file.js';
import type { Machine } from '../folder/machines.js';
import { readNamedFile } from '../../shared/fleet-folder/named-files.js';
import { rootFile } from '../../shared/fleet-folder/paths.js';
import type { Root } from '../../shared/fleet-folder/roots.js';
import { mergeAdvice, servingAdvice } from '../judge/policy-in-force.js';
import { measurementsOf } from '../machines/machines.js';
import { type AllowedVersion, versionsIn } from './policy-versions.js';
import { pollUntil, refused, type Run } from '../run.js';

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
 * Makes a step's change in the policy, if fleet.toml names one and that lacks it. It then waits until the replicas follow
 * the change, if the step says how to check that.
 * @throws PersonMustAct if a replica decides by another policy than the file, or still does not follow the change
 */
export async function changePolicy(run: Run, step: PolicyStep): Promise<void> {
  const { fleet, say } = run;
  const { order: changeInWords, edit, behind: replicasBehind } = step;
  const isChangedByEdit = (policy: PolicyDocument): boolean => {
    const before = policy.text;
    edit(policy);
    return policy.text !== before;
  };
  if (fleet.policy !== null && isChangedByEdit(await loadPolicy(fleet.policy))) {
    const { warning } = await demandPolicyInForce(run);
    if (warning !== null) say(warning);
    say(`Changing the policy: ${changeInWords}.`);
    await editPolicy(fleet.policy, edit);
  }
  const namesBehind =
    replicasBehind === undefined ? [] : await pollUntil(replicasBehind, (found) => found.length === 0);
  if (namesBehind.length === 0) return;
  const wait = `The change is not in force yet on ${namesBehind.join(', ')}. Repeat this command when it is.`;
  throw new PersonMustAct(await askForPolicyChange(run, step, wait));
}

/**
 * Returns the finding that tells a person what to do about a change that is not in force: make it, or check the policy
 * service.
 * @param moreLines further lines of the message
 * @throws what `demandPolicyInForce` throws
 */
export async function askForPolicyChange(
  run: Run,
  step: PolicyStep,
  ...moreLines: readonly string[]
): Promise<Finding> {
  const { fleet } = run;
  const place = fleet.policy;
  if (place === null) return finding(step.code, step.subject, [...instructions(fleet, step), ...moreLines]);
  const { isCompared } = await demandPolicyInForce(run);
  const check = `The ${hasDatabase(fleet) ? 'database' : 'file'} has this change: ${step.order}. Check that the policy service runs, and reads ${place}.`;
  if (hasDatabase(fleet) || isCompared) return finding('POLICY_SILENT', place, [check, ...moreLines]);
  const merge = `If the service reads another file, first fetch that, since no replica shows it and ${place} was not compared with it. ${mergeAdvice(place)}`;
  return finding('POLICY_DIFFERS', place, [check, merge, servingAdvice(place), ...moreLines]);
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

/** Reads the policy file or the database. The result is null if fleet.toml names neither. */
export async function policyOf({ policy }: FleetFile): Promise<PolicyParts | null> {
  return policy === null ? null : (await loadPolicy(policy)).review().parts;
}

/**
 * Checks that this part of the policy can be read, so that a malformed part is not reported as a wrong value.
 * @param heading the line that precedes the policy's mistakes in the error
 * @throws CommandError REFUSED
 */
export async function demandReadablePart(fleet: FleetFile, part: 'general' | 'apps', heading: string): Promise<void> {
  if (fleet.policy === null) return;
  const { parts, problems } = (await loadPolicy(fleet.policy)).review();
  if (parts[part] === null) throw refused(heading, ...problems.map((problem) => `${fleet.policy}: ${problem}`));
}

/** The measurements that the policy allows for a KMS. */
export async function allowedKmsMeasurements(fleet: FleetFile): Promise<readonly string[]> {
  return (await policyOf(fleet))?.kms?.mrAggregated ?? [];
}

/** The versions of applications that the policy allows. */
export async function allowedVersions(fleet: FleetFile): Promise<AllowedVersion[]> {
  const policy = await policyOf(fleet);
  return policy === null ? [] : versionsIn(policy);
}

export async function allowedComposeHashes(fleet: FleetFile): Promise<string[]> {
  return [...new Set((await allowedVersions(fleet)).map(({ hash }) => hash))];
}

/** The text of the policy file, or an export of the database. Returns null if the commands cannot read the policy. */
export async function policyCopy(fleet: FleetFile): Promise<string | null> {
  const place = fleet.policy;
  if (place === null) return null;
  if (!hasDatabase(fleet)) return readNamedFile(place);
  const { exportOf } = await import('../../policy/transfer.js');
  return exportOf(await loadPolicy(place));
}
