import type { TpmEvent } from '../evidence/attestation.js';

const BOOT_LOADER_PCR = 2;
/** After a separator and the partition table (notes/attestation.md section 2.5). */
const UKI_POSITION = 2;

/**
 * The SHA-256 Authenticode digest of the unified kernel image, which GCP's firmware measures as the third event of PCR
 * 2; null when there are fewer. Trust it only if the events replay to the quoted value of that PCR.
 */
export function ukiEvent(events: readonly TpmEvent[]): Uint8Array | null {
  return events.filter(({ pcrIndex }) => pcrIndex === BOOT_LOADER_PCR)[UKI_POSITION]?.digest ?? null;
}
