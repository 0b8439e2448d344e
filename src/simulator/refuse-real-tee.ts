import { lstatSync } from 'node:fs';
import { EvidenceSourceError } from '../lib/errors/evidence-source-error.ts';

/** Linux files that show a real TEE on this machine (notes/attestation.md section 1). */
export const TEE_DEVICE_PATHS: readonly string[] = [
  '/dev/tdx_guest',
  '/dev/nsm',
  '/dev/sev-guest',
  '/sys/kernel/config/tsm/report',
];

/**
 * Refuses the development platform on a machine with a real TEE: it would replace genuine evidence by evidence that
 * anybody with the seed can make. A path that cannot be examined counts as present.
 * @throws EvidenceSourceError NOT_THIS_PLATFORM naming the first device found
 */
export function assertNoTeeDevice(paths: readonly string[] = TEE_DEVICE_PATHS): void {
  const path = paths.find(isPresent);
  if (path !== undefined)
    throw new EvidenceSourceError(
      'NOT_THIS_PLATFORM',
      `development platform refused: this machine has, or hides, a TEE device (${path}); use the platform of that device`,
    );
}

function isPresent(path: string): boolean {
  try {
    return lstatSync(path, { throwIfNoEntry: false }) !== undefined;
  } catch {
    return true;
  }
}
