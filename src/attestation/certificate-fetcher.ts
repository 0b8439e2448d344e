import { NoLookups } from '../lib/errors/collateral-error.ts';
import { VerificationError } from '../lib/errors/verification-error.ts';

/**
 * Kinds of answers. `certificate` and `crl` are DER, at URLs found inside certificates. The others are at URLs under
 * the base URL of AMD's Key Distribution Service: `amd-chain` is an intermediate certificate and its root in PEM,
 * `amd-vcek` the certificate of one chip and `amd-crl` the root's revocation list, in DER (AMD 57230, chapter 4).
 */
export const CERTIFICATE_SOURCE_KINDS = ['certificate', 'crl', 'amd-chain', 'amd-vcek', 'amd-crl'] as const;
export type CertificateSourceKind = (typeof CERTIFICATE_SOURCE_KINDS)[number];

/** Port: certificates and revocation lists that hardware vendors publish. */
export interface CertificateFetcher {
  /**
   * True when `url`, found inside a certificate, may be requested. The sender of the certificate chose it, so only
   * configured hosts are allowed. Not called for the AMD kinds, whose base URL is configured.
   */
  allows(url: string): boolean;
  /**
   * The answer's body, at most `MAX_PUBLISHED_BYTES` of its kind.
   * @param sender sender of the evidence that needs it, as in `SentEvidence`; null, the default, for this process
   *   itself
   * @throws CollateralError COLLATERAL_UNAVAILABLE, also for any status but 200; COLLATERAL_ANSWER_INVALID for a larger
   *   body
   */
  fetch(url: string, kind: CertificateSourceKind, sender?: string | null): Promise<Uint8Array>;
  /**
   * Reports whether an answer of `fetch` verified up to the trust anchor. Senders of certificates choose the URLs, and
   * answers may come over plain HTTP, so a cache keeps only verified answers for long.
   */
  judge?(url: string, kind: CertificateSourceKind, verified: boolean): void;
}

/**
 * True for the kinds that come from AMD's service, whose URL is configured; URLs of the others are found in
 * certificates.
 */
export function isOfKeyService(kind: CertificateSourceKind): boolean {
  return kind === 'amd-chain' || kind === 'amd-vcek' || kind === 'amd-crl';
}

export function isRevocationList(kind: CertificateSourceKind): kind is 'crl' | 'amd-crl' {
  return kind === 'crl' || kind === 'amd-crl';
}

/** Size limits of the answers in bytes. */
export const MAX_PUBLISHED_BYTES: Readonly<Record<CertificateSourceKind, number>> = {
  certificate: 64 * 1024,
  crl: 4 * 1024 * 1024,
  'amd-chain': 64 * 1024,
  'amd-vcek': 16 * 1024,
  'amd-crl': 64 * 1024,
};

/** AMD's own service (notes/attestation.md section 5.6); `urls.amd_kds` of a configuration replaces it. */
export const DEFAULT_AMD_KDS_URL = 'https://kdsintf.amd.com/vcek/v1';

/** Where Google's certificate authority service publishes the certificates and revocation lists of vTPM keys. */
export const DEFAULT_CERTIFICATE_HOSTS: readonly string[] = ['*.storage.googleapis.com'];

/** Finds nothing: evidence that needs certificates from elsewhere is refused as unavailable. */
export const NO_CERTIFICATES: CertificateFetcher = {
  allows: () => true,
  fetch: async () => {
    throw new NoLookups(
      'COLLATERAL_UNAVAILABLE',
      'certificates and revocation lists of the evidence cannot be looked up here',
    );
  },
};

export function allowedUrl(fetcher: CertificateFetcher, url: string): string {
  if (fetcher.allows(url)) return url;
  const text = 'a certificate of the attestation key names a host that is not configured';
  throw new VerificationError('TPM_AK_URL_REFUSED', text);
}
