import { sha256 } from '../../lib/crypto/sha256.ts';
import { quotedPcr } from '../tpm/pcrs.ts';
import type { NsmDocument } from './document.ts';

/** The PCRs that identify the OS image on a NitroTPM: boot application, Secure Boot policy, kernel command line. */
export const BOOT_PCRS: readonly number[] = [4, 7, 12];

/** The PCR that run-time events extend, in the SHA-384 bank. */
export const EVENT_PCR = 14;

/** @throws VerificationError TPM_PCR_MISSING */
export function bootPcrs({ pcrs }: Pick<NsmDocument, 'pcrs'>): Uint8Array[] {
  return BOOT_PCRS.map((index) => quotedPcr(pcrs, index));
}

/**
 * The value that an OS image publishes as `boot_pcr_digest` (notes/attestation.md section 5.4).
 * @throws VerificationError TPM_PCR_MISSING
 */
export function bootPcrDigest(document: Pick<NsmDocument, 'pcrs'>): Uint8Array {
  return sha256(...bootPcrs(document));
}
