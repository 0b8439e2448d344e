import { equalBytes } from '../../lib/encoding/bytes.js';
import { VerificationError } from '../../lib/errors/verification-error.js';
import type { Certificate } from '../../lib/x509/certificate.js';
import { publicKeyOf } from '../../lib/x509/path.js';
import { isSignedBy } from '../../lib/x509/signature.js';

/**
 * PEM blocks with only white space between them, and NULs at the end (trap T4). No two parts of the pattern can match
 * the same text, so matching takes linear time.
 */
const ONLY_CERTIFICATES =
  /^(?:-----BEGIN CERTIFICATE-----[A-Za-z0-9+/= \t\r\n]+-----END CERTIFICATE-----[ \t\r\n]*)+\0*$/;

/**
 * Refuses text around the PEM blocks, which PEM readers skip but no genuine quote has. Together with
 * `assertNothingElse` this ensures that no byte of a chain can be changed unnoticed.
 * @throws VerificationError PCK_CHAIN_NOT_EXACT
 */
export function assertOnlyCertificates(pem: string): void {
  if (!ONLY_CERTIFICATES.test(pem))
    throw new VerificationError('PCK_CHAIN_NOT_EXACT', 'the PCK chain holds more than certificates');
}

/**
 * Checks that every certificate supplied is part of the path or a root: the anchor, or another self-signed certificate
 * with its name and key (Intel has issued its root twice). Path building alone would ignore additional certificates.
 * @throws VerificationError PCK_CHAIN_NOT_EXACT
 */
export function assertNothingElse(
  supplied: readonly Certificate[],
  path: readonly Certificate[],
  anchor: Certificate,
): void {
  for (const certificate of supplied) {
    if (path.includes(certificate) || isAnchor(certificate, anchor)) continue;
    throw new VerificationError('PCK_CHAIN_NOT_EXACT', 'the PCK chain has a certificate that certifies nothing');
  }
}

function isAnchor(certificate: Certificate, anchor: Certificate): boolean {
  if (equalBytes(certificate.raw, anchor.raw)) return true;
  const { subjectRaw, issuerRaw, spki } = certificate;
  return (
    equalBytes(subjectRaw, anchor.subjectRaw) &&
    equalBytes(issuerRaw, anchor.subjectRaw) &&
    equalBytes(spki, anchor.spki) &&
    isSignedBy(certificate, publicKeyOf(anchor))
  );
}
