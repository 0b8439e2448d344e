// Prepares new machines for their deployment. To describe a machine is to write its files and compute its measurement.
// An adopted machine was made by hand, and is never described.
import type { PolicyDocument } from '../../policy/document.js';
import { loadPolicy } from '../../policy/edit.js';
import { tokenForMachine } from './admin-tokens.js';
import { about, type Finding, finding, PersonMustAct, Stopped } from '../finding.js';
import { type FleetFile, hasDatabase, type ReplicaEntry } from '../../shared/fleet-file/fleet-file.js';
import { VMM_CPU_TYPE } from '../../shared/fleet-file/fleet-schema.js';
import { hasMark, type Machine, readMachines, readVm, saveVm, setMark, vmFile } from '../folder/machines.js';
import { discardToken, recordsOf } from '../../shared/fleet-folder/records.js';
import { newestServed, trustedRoots } from '../../shared/fleet-folder/roots.js';
import { judge } from '../judge/judge.js';
import { fileDifferences } from '../judge/policy.js';
import { diskSize } from './machine-files.js';
import { describeMachine, measurementsOf, outdatedMachines, unpinnedProviderWarning } from './machines.js';
import { demandNewImage } from './replacement.js';
import { isReplacingRoot } from '../leak/open-leak.js';
import { allowKmsStep, changePolicy, instructions, policyOf } from '../policy/policy-steps.js';
import { observe, type Picture } from '../state/picture.js';
import { demandPlatformAllowed, firstKmsPlatforms } from './platforms.js';
import { policyOptions } from '../../shared/fleet-file/policy-places.js';
import type { NotServing } from '../state/replicas.js';
import { pollUntil, refused, type Run } from '../run.js';

/**
 * Writes the files of each entry that has none yet, and adds its computed measurement to the policy.
 * @param epochAfterLeak the root epoch that the steps after a leak are making; otherwise 0
 */
export async function describeAndList(run: Run, entries: readonly ReplicaEntry[], epochAfterLeak = 0): Promise<void> {
  const { fleet, without } = run;
  await demandCurrentRootVerified(fleet);
  const batch: Batch = { epochAfterLeak, outdated: outdatedMachines(fleet), givenTokens: new Set() };
  for (const entry of entries.filter(({ name, isAdopted }) => !isAdopted && !without.includes(name))) {
    const existing = readMachines(fleet).find(({ name }) => name === entry.name);
    const machine = existing ?? (await describeNewMachine(run, entry, batch));
    if (!machine.isAdopted) await addToPolicyOnce(run, machine);
    await writeDiskSize(run, machine, diskSize(entry));
  }
}

/** The values that all new machines of one command share. */
interface Batch {
  readonly epochAfterLeak: number;
  /** The changed keys of each outdated machine, by its name. */
  readonly outdated: ReadonlyMap<string, readonly string[]>;
  /** The hashes of the admin tokens that these machines have got so far. */
  readonly givenTokens: Set<string>;
}

/**
 * Checks that the fleet's folder has verified the policy's current root. If not, the folder may be an old copy, which
 * would add the machines to the policy again that were retired after a leak.
 * @throws CommandError REFUSED
 */
async function demandCurrentRootVerified(fleet: FleetFile): Promise<void> {
  const verified = trustedRoots(fleet);
  // Only `apply` adopts a root, and it refuses while a leaked root is being replaced.
  const orAdopt = isReplacingRoot(recordsOf(fleet).leak)
    ? ''
    : `, or name that root's verified certificate in root_ca in ${fleet.path}`;
  const general = (await policyOf(fleet))?.general;
  if (!general || general.rootEpochs.length === 0) return;
  const epoch = general.currentRootEpoch;
  if (general.rootEpochs[epoch]?.k256Pubkey !== verified[epoch]?.k256_pubkey)
    throw refused(
      `root epoch ${epoch} of the policy was not verified here: use the newest copy of this folder${orAdopt}`,
    );
}

async function describeNewMachine(run: Run, entry: ReplicaEntry, batch: Batch): Promise<Machine> {
  const { fleet, say } = run;
  demandFreeAddresses(fleet, entry);
  if (fleet.unfitForNewMachines !== null) throw fleet.unfitForNewMachines;
  demandNewImage(fleet, entry);
  say(`Writing the deployment files of ${entry.name}, and computing its measurement.`);
  const machine = await describeWithToken(run, entry, batch);
  for (const text of warningsAbout(fleet, entry, machine)) say(`Warning: ${text}`);
  return machine;
}

function demandFreeAddresses(fleet: FleetFile, entry: ReplicaEntry): void {
  const owner = readMachines(fleet).find(({ url, admin }) => url === entry.url || admin === entry.admin);
  if (owner !== undefined)
    throw refused(
      `${entry.name} has an address of ${owner.name}, which is not retired yet. Give ${entry.name} another address`,
    );
}

/**
 * Describes a machine, after it has chosen the root that the machine pins, its peers and its admin token. The pin is
 * the newest root that has been served, or else the first root. The machine that makes the first root has no pin.
 */
async function describeWithToken(run: Run, entry: ReplicaEntry, batch: Batch): Promise<Machine> {
  const { fleet, say } = run;
  const expectedRoot = trustedRoots(fleet)[Math.max(0, newestServed(fleet))]?.k256_pubkey ?? null;
  const peers = peersOf(fleet, entry, batch);
  const token = await tokenForMachine(run, entry, batch.epochAfterLeak, batch.givenTokens);
  batch.givenTokens.add(token.hash);
  const facts = { expectedRoot, peers, tokenHash: token.hash };
  const machine = await describeMachine(fleet, entry, facts).catch(async (error: unknown) => {
    // A new token that no machine has got is removed again.
    if (token.isNew && !readMachines(fleet).some(({ tokenHash }) => tokenHash === token.hash))
      await discardToken(token);
    throw error;
  });
  // The operator is told of a further token for the same roots, whose file has a count in its name.
  if (token.count > 1) say(`The admin token of ${entry.name} is in ${token.path}.`);
  return machine;
}

/**
 * The addresses of the replicas that a new machine watches as its peers. That list can never change, so it leaves out
 * adopted and outdated replicas, which are expected to be replaced. If that would leave it empty, it has all other
 * replicas.
 */
function peersOf(fleet: FleetFile, entry: ReplicaEntry, { outdated }: Batch): string[] {
  const others = fleet.replicas.filter((other) => other !== entry);
  const staying = others.filter(({ name, isAdopted }) => !isAdopted && !outdated.has(name));
  return (staying.length > 0 ? staying : others).map(({ url }) => url);
}

/** The warnings to give before the operator deploys this machine. */
function* warningsAbout(fleet: FleetFile, { name, shape }: ReplicaEntry, machine: Machine): Iterable<string> {
  yield* unpinnedProviderWarning(fleet, machine);
  if (shape.key_provider === 'sev-snp' && shape.cpu_type !== VMM_CPU_TYPE)
    yield `upstream's VMM gives every guest the CPU model ${VMM_CPU_TYPE}, but the measurement of ${name} was computed for ${shape.cpu_type}. If your host runs that VMM, ${name} may get no keys: remove machine.cpu_type, and follow "A machine that never had keys" in docs/reference/fleet-file.md.`;
}

/**
 * Writes the disk's size from fleet.toml into the machine's vm.json. That size is not measured, so it may change. A
 * machine that is deployed again then gets the new size.
 */
async function writeDiskSize({ say }: Run, machine: Machine, gigabytes: number): Promise<void> {
  const path = vmFile(machine);
  const text = readVm(machine);
  const edited = text.replace(/(?<="disk_size": )\d+/, String(gigabytes));
  if (edited === text) return;
  say(`Writing a disk size of ${gigabytes} GB into ${path}. A deployed disk changes only if its host enlarges it.`);
  await saveVm(machine, edited);
}

/**
 * Adds a machine to the policy, and records that in its file `listed`. A later call only checks that the policy still
 * allows the machine. If it has left the policy, it may have been revoked, so only a person may put it back.
 */
export async function addToPolicyOnce(run: Run, machine: Machine): Promise<void> {
  if (hasMark(machine, 'listed')) return demandStillAllowed(run.fleet, machine);
  await addToPolicy(run, machine);
  await setMark(machine, 'listed');
}

/**
 * Checks that every policy still has all measurements of a machine that the commands have added to it earlier.
 * @throws CommandError REFUSED
 */
async function demandStillAllowed(fleet: FleetFile, machine: Machine): Promise<void> {
  const measurements = measurementsOf(machine);
  const kms = (await policyOf(fleet))?.kms;
  if (kms && measurements.some((one) => !kms.mrAggregated.includes(one)))
    throw refused(
      `the policy no longer allows ${machine.name}. If it was revoked, remove it from ${fleet.path}, or add --without ${machine.name} if that file no longer lists it. If it was retired, this folder is an old copy: use the newest.`,
      `If the policy is an old copy, put the newest back, or run \`dstack policy allow-kms --measurement ${measurements.join(' --measurement ')} ${policyOptions(fleet)}\`.`,
    );
}

/** Adds a machine to the policy. With its first machine, a new policy also gets a revision and the KMSs' platforms. */
async function addToPolicy(run: Run, machine: Machine): Promise<void> {
  const { fleet, say } = run;
  await demandPlatformAllowed(fleet, machine);
  const step = allowKmsStep(machine);
  const edit = (policy: PolicyDocument): void => {
    const platforms = firstKmsPlatforms(fleet, machine, policy);
    if (needsFirstRevision(machine, policy)) policy.set(['revision'], 1);
    step.edit(policy);
    if (platforms !== null) policy.set(['kms', 'platforms'], platforms);
  };
  // The policy is read before the edit, to tell the operator afterwards what the edit has added besides the machine.
  const before = fleet.policy === null ? undefined : await loadPolicy(fleet.policy);
  const addedPlatforms = before === undefined ? null : firstKmsPlatforms(fleet, machine, before);
  await changePolicy(run, { ...step, edit });
  if (before !== undefined && needsFirstRevision(machine, before))
    say(
      `Note: the policy now has a revision. After each edit by hand, run \`dstack policy renumber ${policyOptions(fleet)}\`.`,
    );
  if (addedPlatforms !== null && !hasDatabase(fleet))
    say(`Note: the policy now allows KMSs only on ${addedPlatforms.join(', ')}.`);
}

/**
 * True if the policy should get revision 1 with this machine. That is so if the machine is the fleet's first, which
 * pins no root, and the policy has neither a revision nor an entry `kms` yet.
 */
function needsFirstRevision({ expectedRoot }: Machine, policy: PolicyDocument): boolean {
  return expectedRoot === null && policy.number === 0 && policy.get(['kms']) === undefined;
}

/**
 * Checks that each of these replicas answers as the right machine, with or without keys.
 * @throws PersonMustAct while a machine is down; Stopped while one is unusable, or two entries are one machine
 */
export async function demandDeployed(run: Run, picture: Picture, replicas = picture.replicas): Promise<void> {
  const names = replicas.map(({ name }) => name);
  const faults = about(judge(picture), 'identity', 'reach').filter(({ subject }) => names.includes(subject));
  const unusable = faults.filter(({ remedy }) => remedy === 'mend-address' || remedy === 'inspect');
  if (unusable.length > 0) throw new Stopped('REFUSED', unusable);
  const steps = replicas.flatMap((one) => (one.state === 'down' ? deploymentAdvice(picture.fleet, one) : []));
  if (steps.length === 0) return;
  // A machine gets no keys before the policy in force lists it, so the command may wait for that too.
  const differences = await pollUntil(
    async () => fileDifferences(await observe(run)),
    (found) => found.length === 0,
  );
  throw new PersonMustAct(...steps, ...differences, finding('NOTE', '', 'Then repeat this command.'));
}

/** Tells the operator how to bring up a machine that does not answer. */
export function deploymentAdvice(fleet: FleetFile, machine: NotServing): Finding[] {
  const { name, url, why } = machine;
  if (machine.isAdopted) return [finding('DOWN', name, `Start ${name} (${why}).`)];
  // If the commands cannot read the policy, they do not know whether it allows the machine yet.
  const unlessRevoked = `If you have revoked ${name} on purpose, skip the steps for it. Take it out of the fleet file, or add --without ${name} if that file no longer lists it.`;
  const lines = fleet.policy === null ? [unlessRevoked, ...instructions(fleet, allowKmsStep(machine))] : [];
  lines.push(`Deploy ${name} from ${vmFile(machine)}, or start it if it exists. Nothing answers at ${url}.`);
  const changedKeys = outdatedMachines(fleet).get(name) ?? [];
  if (changedKeys.length > 0)
    lines.push(
      `${name} no longer matches the fleet file, which now has another ${changedKeys.join(', ')} for it. A machine cannot change once its deployment files are written. If the machine ${name} is lost, replace its [[replica]] in the fleet file by one with a new name and new addresses, and repeat this command with --without ${name}.`,
    );
  else if (machine.hasSafeDefaults && !fleet.isSimulated)
    lines.push(
      `If ${name} does not start, check that machine.image in the fleet file is an image of dstack-node 0.8 or later.`,
    );
  return [finding('DOWN', name, lines)];
}
