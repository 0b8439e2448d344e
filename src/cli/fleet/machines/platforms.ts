// The platforms that a fleet's own machines run on.
import { allowedPlatforms } from '../../../attestation/platform-rules.js';
import type { Platform } from '../../../attestation/tee-variant.js';
import { loadPolicy } from '../../policy/edit.js';
import { shellWord } from '../../shell-word.js';
import type { FleetFile, ReplicaEntry } from '../../shared/fleet-file/fleet-file.js';
import { platformOfShape } from '../../shared/fleet-file/fleet-schema.js';
import type { EditOf } from '../policy/change.js';
import { refused } from '../run.js';

export const platformOfEntry = ({ isSimulated }: FleetFile, { zone, shape }: ReplicaEntry): Platform =>
  zone === undefined ? platformOfShape(shape, isSimulated) : 'gcp-tdx';

/** @throws CommandError REFUSED if the entry `kms` excludes the platform of a machine that is about to be listed */
export async function demandPlatformAllowed(fleet: FleetFile, machine: EditOf<'allow-kms'>): Promise<void> {
  const entry = fleet.replicas.find(({ name }) => name === machine.name);
  const path = fleet.policy;
  if (entry === undefined || path === null) return;
  const platform = platformOfEntry(fleet, entry);
  const { kms } = (await loadPolicy(path)).review().parts;
  const allowed = kms === null ? null : allowedPlatforms(kms);
  if (allowed === null || allowed.includes(platform)) return;
  const measurements = machine.measurements.map((one) => `--measurement ${one}`);
  throw refused(
    `${machine.name} runs on ${platform}, where the policy allows no KMS.`,
    `To trust that platform with the root keys, run \`dstack policy allow-kms --platform ${platform} ${measurements.join(' ')} --policy ${shellWord(path)}\`. Repeat this command when that edit is in force.`,
  );
}
