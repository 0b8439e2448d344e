import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { PolicyDocument } from '../policy/document.js';
import { loadPolicy } from '../policy/edit.js';
import { OLDER_READERS } from '../policy/platforms.js';
import { tokenForMachine } from './admin-tokens.js';
import { about, type Finding, finding, PersonMustAct, Stopped } from './finding.js';
import { type FleetFile, hasDatabase, type ReplicaEntry } from './fleet-file.js';
import { VMM_CPU_TYPE } from './fleet-schema.js';
import { judge } from './judge.js';
import { HOW_TO_CLOSE } from './judge/platforms.js';
import type { MachineFacts } from './machine-settings.js';
import { diskSize } from './machine-files.js';
import {
  describeMachine,
  type Machine,
  measurementsOf,
  outdatedMachines,
  readMachines,
  unpinnedProvider,
} from './machines.js';
import { changePolicy, instructions, listing, policiesOf } from './policy-steps.js';
import { observe, type Picture } from './picture.js';
import {
  demandGateDecided,
  demandGcpRegisters,
  demandNewEnoughImage,
  demandPlatformAllowed,
  firstKmsPlatforms,
  newerSettings,
} from './platforms.js';
import type { NotServing } from './replicas.js';
import { keep, lasting, readKept, refused, type Run } from './run.js';
import { newestServed, trustedRoots } from './trusted-roots.js';

/** Writes the files of each entry that has none yet, and lists its computed measurement. */
export async function describeAndList(run: Run, entries: readonly ReplicaEntry[], tokenFromEpoch = 0): Promise<void> {
  const { fleet, without, say } = run;
  // An old copy of the folder would list machines again that a leak has retired.
  const known = trustedRoots(fleet);
  for (const { currentRootEpoch: epoch, rootEpochs } of (await policiesOf(fleet)).flatMap(
    ({ general }) => general ?? [],
  ))
    if (rootEpochs.length > 0 && rootEpochs[epoch]?.k256Pubkey !== known[epoch]?.k256_pubkey)
      throw refused(
        `root epoch ${epoch} of the policy was not verified here: use the newest copy of this folder, or name that root's verified certificate in root_ca`,
      );
  const outdated = outdatedMachines(fleet);
  const givenTokens = new Set<string>();
  for (const entry of entries.filter(({ name, isAdopted }) => !isAdopted && !without.includes(name))) {
    let machine = readMachines(fleet).find(({ name }) => name === entry.name);
    if (machine === undefined) {
      const twin = readMachines(fleet).find(({ url, admin }) => url === entry.url || admin === entry.admin);
      if (twin !== undefined)
        throw refused(`${entry.name} has an address of ${twin.name}, which is not retired yet: give it another`);
      demandGateDecided(fleet);
      demandGcpRegisters(fleet);
      await demandNewEnoughImage(run, entry);
      say(`Describing ${entry.name}, and computing its measurement.`);
      const others = fleet.replicas.filter((other) => other !== entry);
      const remaining = others.filter(({ name, isAdopted }) => !isAdopted && !outdated.has(name));
      machine = await describeWithToken(run, entry, tokenFromEpoch, givenTokens, {
        expectedRoot: trustedRoots(fleet)[Math.max(0, newestServed(fleet))]?.k256_pubkey ?? null,
        peers: (remaining.length > 0 ? remaining : others).map(({ url }) => url),
      });
      for (const text of unpinnedProvider(fleet, machine)) say(`Warning: ${text}`);
      if (fleet.config.gcpTdxKeyRelease && !fleet.config.profile.accepted.includes('gcp-vtpm'))
        say(
          `Warning: ${entry.name} will serve machines on GCP, so Google, and perhaps its customers, can get the keys of applications. Before you deploy it, ${HOW_TO_CLOSE}.`,
        );
      const { key_provider: provider, cpu_type: model } = entry.shape;
      if (provider === 'sev-snp' && model !== VMM_CPU_TYPE)
        say(
          `Warning: upstream's VMM gives every guest the model ${VMM_CPU_TYPE}, so under it ${entry.name} will not have this measurement.`,
        );
    }
    if (!machine.isAdopted) await listOnce(run, machine);
    await writeDiskSize(run, machine, diskSize(entry));
  }
}

async function describeWithToken(
  { fleet, without, say }: Run,
  entry: ReplicaEntry,
  tokenFromEpoch: number,
  givenTokens: Set<string>,
  facts: Omit<MachineFacts, 'tokenHash'>,
): Promise<Machine> {
  const { hash, path, isNew, count } = await tokenForMachine({ fleet, without }, entry, tokenFromEpoch, givenTokens);
  givenTokens.add(hash);
  const machine = await describeMachine(fleet, entry, { ...facts, tokenHash: hash }).catch(async (error: unknown) => {
    if (isNew && !readMachines(fleet).some(({ tokenHash }) => tokenHash === hash)) await rm(path);
    throw error;
  });
  if (count > 1) say(`The admin token of ${entry.name} is in ${path}.`);
  return machine;
}

/** The size is not measured. A machine that is deployed again must not get its first one back. */
async function writeDiskSize({ say }: Run, { folder }: Machine, size: number): Promise<void> {
  const path = join(folder, 'vm.json');
  const text = existsSync(path) ? readKept(path) : '';
  const edited = text.replace(/(?<="disk_size": )\d+/, String(size));
  if (edited === text) return;
  say(`Writing a disk of ${size} GB into ${path}. A deployed disk changes only if its host enlarges it.`);
  await keep(path, edited);
}

/** A measurement that has left the policy may have been revoked, so only a person puts it back. */
export async function listOnce(run: Run, machine: Machine): Promise<void> {
  const [{ name, folder }, measurements] = [machine, measurementsOf(machine)];
  const marker = join(folder, 'listed');
  if (!existsSync(marker)) {
    await listWithPlatform(run, machine);
    await keep(marker, '');
  } else if (
    (await policiesOf(run.fleet)).some(({ kms }) =>
      measurements.some((one) => kms?.mrAggregated.includes(one) === false),
    )
  )
    throw refused(
      `the policy no longer allows ${name}. If it was revoked, remove it from ${run.fleet.path}. If it was retired, this folder is an old copy: use the newest.`,
      `If the policy is an old copy, put the newest back, or run \`dstack policy allow-kms --measurement ${measurements.join(' --measurement ')} --policy <file>\`.`,
    );
}

async function listWithPlatform(run: Run, machine: Machine): Promise<void> {
  const { fleet, say } = run;
  await demandPlatformAllowed(fleet, machine);
  const step = listing(machine);
  const edit = (policy: PolicyDocument): void => {
    const platforms = firstKmsPlatforms(fleet, machine, policy);
    if (isNewPolicy(fleet, machine, policy)) policy.set(['revision'], 1);
    step.edit(policy);
    if (platforms !== null) policy.set(['kms', 'platforms'], platforms);
  };
  const [policy] = await Promise.all(fleet.policyFiles.map(loadPolicy));
  const named = policy && firstKmsPlatforms(fleet, machine, policy);
  await changePolicy(run, { ...step, edit });
  if (policy !== undefined && isNewPolicy(fleet, machine, policy))
    say('Note: the policy now has a revision. After each edit by hand, run `dstack policy renumber`.');
  if (named && !hasDatabase(fleet))
    say(`Note: the policy now allows KMSs only on ${named.join(', ')}, and ${OLDER_READERS}.`);
}

/** No KMS has decided by it yet, and `version` says that its service can read a revision. */
function isNewPolicy({ version }: FleetFile, { expectedRoot }: Machine, policy: PolicyDocument): boolean {
  return version > 1 && expectedRoot === null && policy.number === 0 && policy.get(['kms']) === undefined;
}

/** @throws PersonMustAct while a machine is down; Stopped while one is unusable, or two entries are one machine */
export async function demandDeployed(run: Run, picture: Picture, replicas = picture.replicas): Promise<void> {
  const faults = about(judge(picture), 'identity', 'reach').filter(({ subject }) =>
    replicas.some(({ name }) => name === subject),
  );
  const unusable = faults.filter(({ remedy }) => remedy === 'mend-address' || remedy === 'inspect');
  if (unusable.length > 0) throw new Stopped('REFUSED', unusable);
  const steps = replicas.flatMap((one) => (one.state === 'down' ? deployment(picture.fleet, one) : []));
  if (steps.length === 0) return;
  // A machine gets no keys before the policy in force lists it.
  const undelivered = await lasting(
    async () => judge(await observe(run)).filter(({ code }) => code === 'POLICY_UNDELIVERED'),
    (found) => found.length === 0,
  );
  throw new PersonMustAct(...steps, ...undelivered, finding('NOTE', '', 'Then repeat this command.'));
}

/** Where the commands cannot read the policy, they do not know whether it allows the machine yet. */
export function deployment(fleet: FleetFile, machine: NotServing): Finding[] {
  const { name, folder, url, why } = machine;
  if (machine.isAdopted) return [finding('DOWN', name, `Start ${name} (${why}).`)];
  const text = `Deploy ${name} from ${join(folder, 'vm.json')}, or start it if it exists. Nothing answers at ${url}.`;
  const allow = fleet.policyFiles.length === 0 ? instructions(fleet, listing(machine)) : [];
  const changed = outdatedMachines(fleet).get(name)?.join(', ');
  const lost = `It was described with another ${changed}, and a machine cannot change. If it is lost, replace it, and give --without ${name}.`;
  if (changed) return [finding('DOWN', name, [...allow, text, lost])];
  const newer = newerSettings(fleet);
  const release = `Its image must be of dstack-node 0.6 or later: an earlier one does not start with ${newer.join(' and ')}.`;
  return [finding('DOWN', name, [...allow, text, ...(newer.length > 0 && !fleet.isSimulated ? [release] : [])])];
}
