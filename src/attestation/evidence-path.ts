import { VerificationError } from '../lib/errors/verification-error.ts';
import { type PathRequest, type VerifiedPath, verifyPath } from '../lib/x509/path.ts';

const NOT_UNDER_ROOT = 'the evidence is not signed under the trusted root';

/** The codes alone do not tell this from a wrong chain of collateral or of a GPU. */
export class NotUnderRoot extends VerificationError {
  override name = 'VerificationError';
}

/** `verifyPath` for the certificates of the key that signed evidence. */
export function verifyEvidencePath(request: PathRequest): VerifiedPath {
  try {
    return verifyPath(request);
  } catch (error) {
    throw isOfOtherRoot(error) ? notUnderRoot(error) : error;
  }
}

/** A root with the name of the trusted one and another key, as two simulators have, shows as a wrong signature. */
export function isOfOtherRoot(error: unknown): error is VerificationError {
  return (
    error instanceof VerificationError &&
    (error.code === 'ISSUER_UNKNOWN' || error.code === 'CERTIFICATE_SIGNATURE_INVALID')
  );
}

export function notUnderRoot(cause?: VerificationError): VerificationError {
  return new NotUnderRoot(cause?.code ?? 'ISSUER_UNKNOWN', NOT_UNDER_ROOT, cause === undefined ? {} : { cause });
}
