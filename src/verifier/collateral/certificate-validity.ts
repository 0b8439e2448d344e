import { type CertificateSourceKind, isRevocationList } from '../../attestation/certificate-fetcher.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { type Certificate, parseCertificate } from '../../lib/x509/certificate.ts';
import { parseCrl } from '../../lib/x509/crl.ts';
import { parsePemChain } from '../../lib/x509/pem.ts';
import { addressOf } from '../../http/client/failures.ts';

const MAX_CHAIN = 8;

/** How long a response may be used. */
export interface Validity {
  /** When a revocation list was issued, or from when on a certificate is valid, unix seconds. */
  readonly issuedAt: number;
  /** Last unix second at which the response may be used: the end of its own validity. There is no maximum age. */
  readonly endsAt: number;
}

/**
 * Reads the validity that a response states. Verifies nothing.
 * @throws CollateralError COLLATERAL_ANSWER_INVALID for a response that is not of its kind
 */
export function validityOf(body: Uint8Array, kind: CertificateSourceKind, url: string): Validity {
  try {
    if (isRevocationList(kind)) {
      const { thisUpdate, nextUpdate } = parseCrl(body);
      return { issuedAt: thisUpdate, endsAt: nextUpdate - 1 };
    }
    const { notBefore, notAfter } = certificateIn(body, kind);
    return { issuedAt: notBefore, endsAt: notAfter };
  } catch (cause) {
    if (cause instanceof VerificationError)
      throw new CollateralError('COLLATERAL_ANSWER_INVALID', `${addressOf(url)} did not answer with a ${kind}`, {
        cause,
      });
    throw cause;
  }
}

/**
 * The certificate in a response: of a chain the first one. Those above it must be well-formed too.
 * @throws VerificationError
 */
export function certificateIn(body: Uint8Array, kind: Exclude<CertificateSourceKind, 'crl' | 'amd-crl'>): Certificate {
  const [first, ...rest] =
    kind === 'amd-chain' ? parsePemChain(Buffer.from(body).toString('latin1'), MAX_CHAIN) : ([body] as const);
  rest.forEach((der) => parseCertificate(der));
  return parseCertificate(first);
}
