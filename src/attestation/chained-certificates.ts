import { equalBytes } from '../lib/encoding/bytes.js';
import { VerificationError } from '../lib/errors/verification-error.js';
import type { Certificate } from '../lib/x509/certificate.js';
import type { RevocationList } from '../lib/x509/crl.js';
import { publicKeyOf } from '../lib/x509/path.js';
import { isSignedBy } from '../lib/x509/signature.js';

/**
 * The anchor, and all `candidates` that a chain of signatures connects to it. Used to decide which answers are worth
 * caching: validity and extensions are not checked.
 */
export function vouchedFor(anchor: Certificate, candidates: readonly Certificate[]): ReadonlySet<Certificate> {
  const vouched = new Set([anchor]);
  for (let before = 0; before < vouched.size;) {
    before = vouched.size;
    for (const candidate of candidates) {
      const isNew = !vouched.has(candidate);
      if (
        isNew &&
        someIssuer(vouched, candidate.issuerRaw, (issuer) => isSignedBy(candidate, publicKeyOf(issuer, 'ec-or-rsa')))
      )
        vouched.add(candidate);
    }
  }
  return vouched;
}

/** True when one of `issuers` signed the list. */
export function isListOfAny(issuers: ReadonlySet<Certificate>, list: RevocationList): boolean {
  return someIssuer(issuers, list.issuerRaw, (issuer) => isSignedBy(list, publicKeyOf(issuer, 'ec-or-rsa')));
}

function someIssuer(
  issuers: ReadonlySet<Certificate>,
  name: Uint8Array,
  signed: (issuer: Certificate) => boolean,
): boolean {
  return [...issuers].some((issuer) => {
    if (!equalBytes(issuer.subjectRaw, name)) return false;
    try {
      return signed(issuer);
    } catch (error) {
      if (error instanceof VerificationError) return false;
      throw error;
    }
  });
}
