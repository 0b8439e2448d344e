import { equalBytes } from '../../lib/encoding/bytes.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import type { Certificate } from '../../lib/x509/certificate.ts';
import { parseCrl } from '../../lib/x509/crl.ts';
import { publicKeyOf } from '../../lib/x509/path.ts';
import { pathConstraintsOf } from '../../lib/x509/path-constraints.ts';
import { RevocationChecker } from '../../lib/x509/revocation.ts';
import type { TimeWindow } from '../../lib/x509/time-window.ts';
import { CertificateMemory, parseAnchor } from '../certificate-memory.ts';
import type { QuoteCollateral } from '../collateral.ts';

/** The root with its checked revocation status, and the revocation lists for all paths under it. */
export interface CheckedAnchor {
  readonly certificate: Certificate;
  readonly revocation: RevocationChecker;
  readonly windows: readonly TimeWindow[];
  /** Certificates whose signatures were verified before. */
  readonly memory: CertificateMemory;
}

/**
 * Checks that the root itself is still trusted: step 0 of notes/attestation.md section 6.3. It must be self-issued and
 * covered by its own current revocation list.
 * @param root DER certificate
 * @param now unix seconds
 * @throws VerificationError ROOT_NOT_SELF_ISSUED, CERTIFICATE_…, CRL_…
 */
export function checkAnchor(
  root: Uint8Array,
  collateral: Pick<QuoteCollateral, 'rootCaCrl' | 'pckCrl'>,
  now: number,
  memory = new CertificateMemory(),
): CheckedAnchor {
  const certificate = parseAnchor(root);
  if (!equalBytes(certificate.subjectRaw, certificate.issuerRaw)) {
    throw new VerificationError('ROOT_NOT_SELF_ISSUED', 'the trust anchor is not a root: it was issued by another');
  }
  const lists = [parseCrl(collateral.rootCaCrl), parseCrl(collateral.pckCrl)];
  if (!lists.some(({ issuerRaw }) => equalBytes(issuerRaw, certificate.subjectRaw)))
    throw new VerificationError('CRL_NOT_FOUND', 'the collateral is of another root than the trusted one');
  const revocation = new RevocationChecker(lists);
  const issuer = { key: publicKeyOf(certificate), maySignCrls: true };
  return {
    certificate,
    revocation,
    windows: [revocation.check(certificate, pathConstraintsOf(certificate), issuer, now)],
    memory,
  };
}
