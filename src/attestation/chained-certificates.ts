import { equalBytes } from '../lib/encoding/bytes.ts';
import { unlessRefused } from '../lib/errors/verification-error.ts';
import type { Certificate } from '../lib/x509/certificate.ts';
import type { RevocationList } from '../lib/x509/crl.ts';
import { publicKeyOf } from '../lib/x509/path.ts';
import { isSignedBy } from '../lib/x509/signature.ts';

/**
 * The anchor, and all `candidates` that a chain of signatures connects to it. Used to decide which answers are worth
 * caching: validity and extensions are not checked.
 */
export function vouchedFor(anchor: Certificate, candidates: readonly Certificate[]): ReadonlySet<Certificate> {
  const vouched = new Set([anchor]);
  for (let before = 0; before < vouched.size;) {
    before = vouched.size;
    for (const candidate of candidates)
      if (!vouched.has(candidate) && isSignedByAny(vouched, candidate)) vouched.add(candidate);
  }
  return vouched;
}

/** True when one of `issuers` signed the certificate or list. */
export function isSignedByAny(issuers: Iterable<Certificate>, signed: Certificate | RevocationList): boolean {
  return [...issuers].some(
    (issuer) =>
      equalBytes(issuer.subjectRaw, signed.issuerRaw) &&
      unlessRefused(() => isSignedBy(signed, publicKeyOf(issuer, 'ec-or-rsa'))) === true,
  );
}
