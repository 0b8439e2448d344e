// The platforms that a fleet runs on, and those whose applications it serves. The table `[settings]` of fleet.toml
// opens or closes the gate for applications on GCP.
import { allowedPlatforms } from '../../../attestation/platform-rules.js';
import type { Platform } from '../../../attestation/tee-variant.js';
import { valueAt } from '../../../lib/config/merge.js';
import { namesPlatforms } from '../../shared/project/platforms.js';
import { partOf } from '../../policy/changes.js';
import type { PolicyDocument } from '../../policy/document.js';
import { loadPolicy } from '../../policy/edit.js';
import { shellWord } from '../../shell-word.js';
import type { FleetFile } from '../../shared/fleet-file/fleet-file.js';
import { platformOfShape } from '../../shared/fleet-file/fleet-schema.js';
import { type Machine, readMachines } from '../folder/machines.js';
import { GCP_GATE } from '../judge/platforms.js';
import { measurementsOf } from './machines.js';
import { isOfVersion1 } from '../older/release-0.5.js';
import { sendingAdvice } from '../policy/policy-steps.js';
import { refused } from '../run.js';

/**
 * With `version = 2`, new machines give no keys to applications on GCP by default. If an existing machine may serve such
 * applications, the operator must choose in fleet.toml.
 * @throws CommandError REFUSED until they have chosen
 */
export function demandGcpGateDecided(fleet: FleetFile): void {
  if (fleet.version === 1 || valueAt(fleet.settings, GCP_GATE) !== undefined) return;
  const earlier = readMachines(fleet).find(mayServeGcp);
  if (earlier !== undefined)
    throw refused(
      `${earlier.name} may serve applications on GCP, and new machines would give them no keys.`,
      `If you have no applications on GCP, add gcp_tdx_key_release = false under [settings.core] in ${fleet.path}. Otherwise see "Applications on GCP" in docs/reference/fleet-file.md.`,
    );
}

/**
 * True if the machine was made with the gate for GCP open, or may have been. Without that setting, the gate is open by
 * default under `version = 1`, and nothing is known of an adopted machine.
 */
function mayServeGcp(machine: Machine): boolean {
  const gate = machine.inputs[`settings.${GCP_GATE}`];
  return gate === undefined ? isOfVersion1(machine) : gate === 'true';
}

/**
 * The platforms to which the policy's entry `kms` should be limited: those of the replicas in fleet.toml. That is done
 * only under `version = 2`, for a fleet's first machine, and if the entry names no KMS and no platform yet. Returns
 * null in every other case, since a later restriction could shut out a KMS that runs.
 */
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
      `To trust that platform with the root keys, run \`dstack policy allow-kms --platform ${platform} ${measurements.join(' ')} --policy ${shellWord(path)}\`. Repeat this command when that edit is in force.`,
      ...sendingAdvice(fleet),
    );
  }
}
