// The platforms that a fleet's own machines run on.
import { allowedPlatforms } from '../../../attestation/platform-rules.ts';
import type { Platform } from '../../../attestation/tee-variant.ts';
import { loadPolicy } from '../../policy/edit.ts';
import { shellWord } from '../../shell-word.ts';
import type { FleetFile, ReplicaEntry } from '../../shared/fleet-file/fleet-file.ts';
import { platformOfShape } from '../../shared/fleet-file/fleet-schema.ts';
import type { EditOf } from '../policy/change.ts';
import { refused } from '../run.ts';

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
