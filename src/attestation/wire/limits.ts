export { MAX_ATTESTATION_BYTES } from '../../lib/x509/evidence-limit.ts';

/** Events in each of its logs; real ones have a few dozen. */
export const MAX_EVENTS = 1024;
/** Certificates beside an SEV-SNP report, and PCR values of a vTPM quote. */
export const MAX_CERTIFICATES = 64;
export const MAX_PCR_VALUES = 64;
