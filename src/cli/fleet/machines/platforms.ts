// The platforms that a fleet's own machines run on.
import { allowedPlatforms } from '../../../attestation/platform-rules.js';
import type { Platform } from '../../../attestation/tee-variant.js';
import { namesPlatforms } from '../../shared/project/platforms.js';
import { partOf } from '../../policy/changes.js';
import type { PolicyDocument } from '../../policy/document.js';
import { loadPolicy } from '../../policy/edit.js';
import { shellWord } from '../../shell-word.js';
import type { FleetFile } from '../../shared/fleet-file/fleet-file.js';
import { platformOfShape } from '../../shared/fleet-file/fleet-schema.js';
import type { Machine } from '../folder/machines.js';
import { measurementsOf } from './machines.js';
import { refused } from '../run.js';

/**
 * The platforms to which the policy's entry `kms` should be limited: those of the replicas in fleet.toml. That is done
 * only for a fleet's first machine, and if the entry names no KMS and no platform yet. Returns
 * null in every other case, since a later restriction could shut out a KMS that runs.
 */
export function firstKmsPlatforms(fleet: FleetFile, machine: Machine, policy: PolicyDocument): Platform[] | null {
  if (machine.expectedRoot !== null) return null;
  const kms = partOf(policy, 'kms');
  if (kms.mrAggregated.length > 0 || namesPlatforms(kms)) return null;
  return [...new Set(fleet.replicas.map(({ shape }) => platformOfShape(shape, fleet.isSimulated)))];
}

/** @throws CommandError REFUSED if the entry `kms` excludes the platform of a machine that is about to be listed */
export async function demandPlatformAllowed(fleet: FleetFile, machine: Machine): Promise<void> {
  const entry = fleet.replicas.find(({ name }) => name === machine.name);
  const path = fleet.policy;
  if (entry === undefined || path === null) return;
  const platform = platformOfShape(entry.shape, fleet.isSimulated);
  const { kms } = (await loadPolicy(path)).review().parts;
  const allowed = kms === null ? null : allowedPlatforms(kms);
  if (allowed === null || allowed.includes(platform)) return;
  const measurements = measurementsOf(machine).map((one) => `--measurement ${one}`);
  throw refused(
    `${machine.name} runs on ${platform}, where the policy allows no KMS.`,
    `To trust that platform with the root keys, run \`dstack policy allow-kms --platform ${platform} ${measurements.join(' ')} --policy ${shellWord(path)}\`. Repeat this command when that edit is in force.`,
  );
}
