import { VerificationError } from '../../lib/errors/verification-error.ts';

/** @throws VerificationError ATTESTATION_MALFORMED, always. */
export function malformed(what: string, options?: { readonly cause?: unknown }): never {
  throw new VerificationError('ATTESTATION_MALFORMED', `malformed attestation: ${what}`, options);
}
