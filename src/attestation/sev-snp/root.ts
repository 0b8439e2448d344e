import { perObject } from '../../lib/async/per-object.js';
import { equalBytes } from '../../lib/encoding/bytes.js';
import { VerificationError } from '../../lib/errors/verification-error.js';
import { type Certificate, parseCertificate } from '../../lib/x509/certificate.js';
import { publicKeyOf } from '../../lib/x509/path.js';
import { pathConstraintsOf } from '../../lib/x509/path-constraints.js';
import { isSignedBy } from '../../lib/x509/signature.js';

/**
 * Parses an AMD root (ARK): a self-signed CA certificate (notes/attestation.md section 5.6). Its validity in time is not
 * checked, as for any trust anchor. Every report needs one, so each is checked once.
 * @param der certificate, the configuration's own array
 * @throws VerificationError SNP_ROOT_INVALID
 */
export const snpRoot = perObject((der: Uint8Array): Certificate => {
  try {
    const root = parseCertificate(der);
    const isRoot = pathConstraintsOf(root).isCa && equalBytes(root.issuerRaw, root.subjectRaw);
    if (isRoot && isSignedBy(root, publicKeyOf(root, 'ec-or-rsa'))) return root;
  } catch (cause) {
    if (cause instanceof VerificationError) throw invalid(cause);
    throw cause;
  }
  throw invalid();
});

function invalid(cause?: unknown): VerificationError {
  return new VerificationError(
    'SNP_ROOT_INVALID',
    'the configured amd sev-snp root is not the certificate of a CA that signed itself',
    { cause },
  );
}
