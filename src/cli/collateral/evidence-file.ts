import { unwrap } from '../../attestation/forms/unwrap.ts';
import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';

/** Refuses a file that can hold no evidence by its name, which the verifier does not know. @throws VerifyInputError */
export function checkEvidenceFile(bytes: Uint8Array, path: string): void {
  try {
    unwrap(bytes);
  } catch (error) {
    if (!(error instanceof VerifyInputError)) throw error;
    throw new VerifyInputError(error.code, `${path === '-' ? 'standard input' : path}: ${error.message}`);
  }
}
