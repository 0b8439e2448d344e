import type { FleetFile } from '../../shared/fleet-file/fleet-file.js';
import { Stopped } from '../finding.js';
import { unknownKmsFinding } from '../judge/policy.js';
import type { EditOf } from './change.js';

/**
 * Stops a planned activation if the policy allows a KMS that the edit does not know. The commands have not given that
 * KMS the new root, so it would release nothing afterwards.
 */
export function demandKmssKnown(
  fleet: FleetFile,
  { known }: EditOf<'activate-root'>,
  allowed: readonly string[],
): void {
  const unknown = known === null ? [] : [...new Set(allowed).difference(new Set(known))];
  const findings = unknown.map((one) => unknownKmsFinding(fleet, one));
  if (findings.length > 0) throw new Stopped('REFUSED', findings, 'nothing was activated:');
}
