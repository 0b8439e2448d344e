// The platforms that a fleet runs on and serves. The digest of an image does not show its release, so the commands write
// nothing that dstack-node 0.5 refuses until fleet.toml asks for it.
import { allowedPlatforms } from '../../attestation/platform-rules.js';
import type { Platform } from '../../attestation/tee-variant.js';
import { valueAt } from '../../lib/config/merge.js';
import { missingGcpRegisters } from '../config/gcp-registers.js';
import { namesPlatforms } from '../init/platforms.js';
import { partOf } from '../policy/changes.js';
import type { PolicyDocument } from '../policy/document.js';
import { loadPolicy } from '../policy/edit.js';
import { shellWord } from '../shell-word.js';
import type { FleetFile, ReplicaEntry } from './fleet-file.js';
import { platformOfShape } from './fleet-schema.js';
import { GCP_GATE, GCP_WEAKNESSES, hasGcpGate } from './judge/platforms.js';
import { readLeak } from './leak-file.js';
import { type Machine, measurementsOf, readMachines } from './machines.js';
import { isAdministered, look } from './replicas.js';
import { refused, type Run } from './run.js';

/** The lines of fleet.toml with which a KMS of dstack-node 0.5 does not start. */
export function newerSettings({ version, settings, config }: FleetFile): string[] {
  return [
    ...(version === 1 ? [] : [`version = ${version}`]),
    ...[GCP_GATE, 'core.gcp_projects', 'core.auth_api.webhook.ca'].filter(
      (key) => valueAt(settings, key) !== undefined,
    ),
    ...[...GCP_WEAKNESSES, 'unpinned-policy']
      .filter((id) => config.profile.accepted.includes(id))
      .map((id) => `"${id}" in core.accept`),
  ];
}

/** @throws CommandError REFUSED if the image of a new machine is one that a replica shows to be too old for its settings */
export async function demandNewEnoughImage({ fleet, without }: Run, entry: ReplicaEntry): Promise<void> {
  const newer = newerSettings(fleet);
  // After a leak, the thief may answer for the old machines.
  if (newer.length === 0 || readLeak(fleet) !== null) return;
  const image = JSON.stringify(entry.shape.image);
  const witnesses = readMachines(fleet).filter(
    ({ name, inputs }) => inputs['machine.image'] === image && isOfVersion1(inputs) && !without.includes(name),
  );
  const replicas = await Promise.all(witnesses.map((machine) => look(fleet, machine)));
  const old = replicas.filter(isAdministered).find((replica) => !hasGcpGate(replica));
  if (old !== undefined)
    throw refused(
      `${entry.name} would not start: it has the image of ${old.name}, dstack-node ${old.port.status.version}, which refuses ${newer.join(' and ')}. Set machine.image to one of dstack-node 0.6 or later`,
    );
}

/** @throws CommandError REFUSED if only a default would end the service to applications on GCP */
export function demandGateDecided(fleet: FleetFile): void {
  if (fleet.version === 1 || valueAt(fleet.settings, GCP_GATE) !== undefined) return;
  const earlier = readMachines(fleet).find(mayServeGcp);
  if (earlier !== undefined)
    throw refused(
      `${earlier.name} may serve applications on GCP, and new machines would give them no keys.`,
      `If there are none, add gcp_tdx_key_release = false under [settings.core] in ${fleet.path}. Otherwise see "Applications on GCP" in docs/reference/fleet-file.md.`,
    );
}

/** @throws CommandError REFUSED if a new machine would be open to GCP and refuse every image there, for as long as it runs */
export function demandGcpRegisters({ config }: FleetFile): void {
  const missing = missingGcpRegisters(config);
  if (missing !== null) throw refused(`settings.${missing}`);
}

function mayServeGcp({ inputs }: Machine): boolean {
  const gate = inputs[`settings.${GCP_GATE}`];
  return gate === undefined ? isOfVersion1(inputs) : gate === 'true';
}

/** True for an adopted machine too. */
const isOfVersion1 = (inputs: Machine['inputs']): boolean => inputs['version'] === undefined;

/** The platforms that a new fleet writes into the entry `kms`. A later edit could shut out a KMS that runs. */
export function firstKmsPlatforms(fleet: FleetFile, machine: Machine, policy: PolicyDocument): Platform[] | null {
  if (fleet.version === 1 || machine.expectedRoot !== null) return null;
  const kms = partOf(policy, 'kms');
  if (kms.mrAggregated.length > 0 || namesPlatforms(kms)) return null;
  return [...new Set(fleet.replicas.map(({ shape }) => platformOfShape(shape, fleet.isSimulated)))];
}

/** @throws CommandError REFUSED if the entry `kms` excludes the platform of a machine that is about to be listed */
export async function demandPlatformAllowed(fleet: FleetFile, machine: Machine): Promise<void> {
  const entry = fleet.replicas.find(({ name }) => name === machine.name);
  if (entry === undefined) return;
  const platform = platformOfShape(entry.shape, fleet.isSimulated);
  for (const path of fleet.policyFiles) {
    const { kms } = (await loadPolicy(path)).review().parts;
    const allowed = kms === null ? null : allowedPlatforms(kms);
    if (allowed === null || allowed.includes(platform)) continue;
    const measurements = measurementsOf(machine).map((one) => `--measurement ${one}`);
    throw refused(
      `${machine.name} runs on ${platform}, where the policy allows no KMS.`,
      `To trust that platform with the root keys, run \`dstack policy allow-kms --platform ${platform} ${measurements.join(' ')} --policy ${shellWord(path)}\`. Put the file in force, and repeat this command.`,
    );
  }
}
