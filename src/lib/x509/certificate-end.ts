import { parseCertificate } from './certificate.ts';
import { parsePemChain } from './pem.ts';

/** Longest chain read here: leaf, application CA, root, and one to spare. */
const MAX_CHAIN = 4;

/**
 * Last second at which the first certificate of a PEM chain is valid, unix time.
 * @throws VerificationError CERTIFICATE_MALFORMED
 */
export function certificateEnd(pem: string): number {
  return parseCertificate(parsePemChain(pem, MAX_CHAIN)[0]).notAfter;
}
