// The platforms that a fleet's own machines run on.
import { allowedPlatforms } from '../../../attestation/platform-rules.js';
import { loadPolicy } from '../../policy/edit.js';
import { shellWord } from '../../shell-word.js';
import type { FleetFile } from '../../shared/fleet-file/fleet-file.js';
import { platformOfShape } from '../../shared/fleet-file/fleet-schema.js';
import type { Machine } from '../folder/machines.js';
import { measurementsOf } from './machines.js';
import { refused } from '../run.js';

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
