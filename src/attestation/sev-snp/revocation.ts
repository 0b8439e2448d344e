import { equalBytes } from '../../lib/encoding/bytes.js';
import { VerificationError } from '../../lib/errors/verification-error.js';
import type { Certificate } from '../../lib/x509/certificate.js';
import { type RevocationList, serialKey } from '../../lib/x509/crl.js';
import { pathConstraintsOf } from '../../lib/x509/path-constraints.js';
import { isSignedByAny } from '../chained-certificates.js';

export interface RevocationSources {
  /** Lists that the user gave, of any issuer. */
  readonly given: readonly RevocationList[];
  /** The list of AMD's service; null when it is unavailable. */
  lookUp(): Promise<RevocationList | null>;
}

/**
 * Checks an ASK or ASVK against the revocation list of its root (notes/attestation.md section 5.6). VCEKs all have the
 * serial number 0 and are never listed. An expired list still revokes, but clears nothing.
 * @param now unix seconds
 * @returns the last unix second for which a list clears the certificate; null when no current list was available
 * @throws VerificationError CRL_SIGNATURE_INVALID, CERTIFICATE_REVOKED
 */
export async function checkRevocation(
  intermediate: Certificate,
  root: Certificate,
  { given, lookUp }: RevocationSources,
  now: number,
): Promise<number | null> {
  const isCurrent = ({ nextUpdate }: RevocationList): boolean => now < nextUpdate;
  const lists = given.filter(({ issuerRaw }) => equalBytes(issuerRaw, root.subjectRaw));
  const isPublished = pathConstraintsOf(intermediate).crlDistributionPoints !== null;
  const published = isPublished && !lists.some(isCurrent) ? await lookUp() : null;
  if (published !== null) lists.push(published);
  for (const list of lists) {
    if (!isSignedByAny([root], list))
      throw new VerificationError('CRL_SIGNATURE_INVALID', 'the amd sev-snp revocation list is not signed by the root');
    if (list.revokedSerials.has(serialKey(intermediate.serial)))
      throw new VerificationError('CERTIFICATE_REVOKED', 'the amd sev-snp intermediate certificate is revoked');
  }
  const current = lists.find(isCurrent);
  return current === undefined ? null : current.nextUpdate - 1;
}
