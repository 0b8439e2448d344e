/**
 * Largest attestation in bytes, alone or in a certificate request. Anybody may send one, and decoding this size takes 6
 * to 8 ms (docs/design/verification.md). Real ones have 5 to 10 KiB; a boot log with all payloads adds up to
 * 100 KiB. The format itself would allow 10 MiB (notes/attestation.md section 3).
 */
export const MAX_ATTESTATION_BYTES = 512 * 1024;
