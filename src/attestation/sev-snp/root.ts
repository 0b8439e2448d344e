import { equalBytes } from '../../lib/encoding/bytes.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import type { Certificate } from '../../lib/x509/certificate.ts';
import { publicKeyOf } from '../../lib/x509/path.ts';
import { pathConstraintsOf } from '../../lib/x509/path-constraints.ts';
import { isSignedBy } from '../../lib/x509/signature.ts';
import { parseAnchor } from '../certificate-memory.ts';

/**
 * Parses an AMD root (ARK): a self-signed CA certificate (notes/attestation.md section 5.6). Its validity in time is not
 * checked, as for any trust anchor.
 * @throws VerificationError SNP_ROOT_INVALID
 */
export function snpRoot(der: Uint8Array): Certificate {
  try {
    const root = parseAnchor(der);
    const isRoot = pathConstraintsOf(root).isCa && equalBytes(root.issuerRaw, root.subjectRaw);
    if (isRoot && isSignedBy(root, publicKeyOf(root, 'ec-or-rsa'))) return root;
  } catch (cause) {
    if (cause instanceof VerificationError) throw invalid(cause);
    throw cause;
  }
  throw invalid();
}

function invalid(cause?: unknown): VerificationError {
  return new VerificationError(
    'SNP_ROOT_INVALID',
    'the configured amd sev-snp root is not the certificate of a CA that signed itself',
    { cause },
  );
}
