import type { FleetFile } from '../../shared/fleet-file/fleet-file.ts';
import { Stopped } from '../finding.ts';
import { unknownKmsFinding } from '../judge/policy.ts';
import type { EditOf } from './change.ts';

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
