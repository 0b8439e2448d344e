// Prepares new machines for their deployment. To describe a machine is to write its files and compute its measurement.
// An adopted machine was made by hand, and is never described.
import { tokenForMachine } from './admin-tokens.js';
import { about, type Finding, finding, PersonMustAct, Stopped } from '../finding.js';
import { type FleetFile, type ReplicaEntry } from '../../shared/fleet-file/fleet-file.js';
import { VMM_CPU_TYPE } from '../../shared/fleet-file/fleet-schema.js';
import { hasMark, type Machine, readMachines, readVm, saveVm, vmFile } from '../folder/machines.js';
import { discardToken, recordsOf } from '../../shared/fleet-folder/records.js';
import { newestServed, trustedRoots } from '../../shared/fleet-folder/roots.js';
import { judge } from '../judge/judge.js';
import { fileDifferences } from '../judge/policy.js';
import { diskSize } from './machine-files.js';
import { describeMachine, outdatedMachines, unpinnedProviderWarning } from './machines.js';
import { demandNewImage } from './replacement.js';
import { isReplacingRoot } from '../leak/open-leak.js';
import { instructions, isOnChain } from '../policy/by-hand.js';
import { readPolicy } from '../policy/change-policy.js';
import { observe, type Picture } from '../state/picture.js';
import { addToPolicyOnce, allowance } from './allowance.js';
import { lookAt } from '../state/look.js';
import type { NotServing } from '../state/replicas.js';
import { pollUntil, refused, type Run } from '../run.js';

/**
 * Writes the files of each entry that has none yet, and adds its computed measurement to the policy.
 * @param epochAfterLeak the root epoch that the steps after a leak are making; otherwise 0
 */
export async function describeAndList(run: Run, entries: readonly ReplicaEntry[], epochAfterLeak = 0): Promise<void> {
  const { fleet, without } = run;
  await demandCurrentRootVerified(run);
  const batch: Batch = { epochAfterLeak, outdated: outdatedMachines(fleet), givenTokens: new Set() };
  const described: Machine[] = [];
  for (const entry of entries.filter(({ name, isAdopted }) => !isAdopted && !without.includes(name))) {
    const existing = readMachines(fleet).find(({ name }) => name === entry.name);
    const machine = existing ?? (await describeNewMachine(run, entry, batch));
    if (!machine.isAdopted) described.push(machine);
    // A store takes each machine at once, since the next one shares its admin token only if the policy allows it.
    if (!machine.isAdopted && !isOnChain(fleet)) await addToPolicyOnce(run, [machine]);
    await writeDiskSize(run, machine, diskSize(entry));
  }
  if (isOnChain(fleet)) await addToContract(run, described);
}

/** The new machines can be deployed while their change waits, and then show their device ids. */
async function addToContract(run: Run, machines: readonly Machine[]): Promise<void> {
  try {
    await addToPolicyOnce(run, machines);
  } catch (error) {
    if (!(error instanceof PersonMustAct)) throw error;
    const unlisted = (await lookAt(run, 'listed')).filter((one) => !one.isAdopted && !hasMark(one, 'listed'));
    const steps = unlisted.flatMap((one) => (one.state === 'down' ? deploymentAdvice(run.fleet, one) : []));
    throw new PersonMustAct(...error.findings, ...steps, finding('NOTE', '', 'Then repeat this command.'));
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
async function demandCurrentRootVerified(run: Run): Promise<void> {
  const { fleet } = run;
  const verified = trustedRoots(fleet);
  // Only `apply` adopts a root, and it refuses while a leaked root is being replaced.
  const orAdopt = isReplacingRoot(recordsOf(fleet).leak)
    ? ''
    : `, or name that root's verified certificate in root_ca in ${fleet.path}`;
  const roots = (await readPolicy(run))?.roots;
  if (!roots || roots.keys.length === 0) return;
  const epoch = roots.current;
  if (roots.keys[epoch] !== verified[epoch]?.k256_pubkey)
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
  const lines =
    fleet.policy === null && !isOnChain(fleet) ? [unlessRevoked, instructions(allowance(fleet, [machine]))] : [];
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
