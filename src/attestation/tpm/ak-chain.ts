import { equalBytes } from '../../lib/encoding/bytes.js';
import { VerificationError } from '../../lib/errors/verification-error.js';
import { type Certificate, parseCertificate } from '../../lib/x509/certificate.js';
import type { RevocationList } from '../../lib/x509/crl.js';
import { pathConstraintsOf } from '../../lib/x509/path-constraints.js';
import { publicKeyOf } from '../../lib/x509/path.js';
import { issuerCertificateUrl, revocationListUrl } from '../../lib/x509/aia-urls.js';
import { RevocationChecker } from '../../lib/x509/revocation.js';
import type { TimeWindow } from '../../lib/x509/time-window.js';
import type { CertificateFetcher } from '../certificate-fetcher.js';
import { notUnderRoot, verifyEvidencePath } from '../evidence-path.js';
import { Published } from './published.js';

/** Extended key usage of vTPM certificates that have one: tcg-kp-EKCertificate (notes/attestation.md section 8). */
const EKU_VTPM = '2.23.133.8.1';
/** Most certificates between an attestation key and the root; Google has one. */
const MAX_INTERMEDIATES = 4;

export interface AkChainOptions {
  /** Unix seconds. */
  readonly now: number;
  /** DER certificate. */
  readonly root: Uint8Array;
  readonly certificates: CertificateFetcher;
}

/**
 * Verifies an attestation key's certificate up to the vendor's root, including revocation. Issuers' certificates and
 * revocation lists are fetched from the URLs in the certificates. A certificate that names a list is refused if the
 * list is unavailable.
 * @returns the validity of every certificate and list used
 * @throws VerificationError TPM_AK_URL_REFUSED, TPM_AK_CHAIN_TOO_LONG and the X.509 codes; CollateralError when a
 *   certificate or list is unavailable
 */
export async function verifyAkChain(
  leaf: Certificate,
  { now, root, certificates }: AkChainOptions,
): Promise<readonly TimeWindow[]> {
  const anchor = parseCertificate(root);
  const published = new Published(certificates);
  try {
    return await checkChain(leaf, { now, anchor, published });
  } finally {
    published.judge(anchor);
  }
}

interface ChainContext {
  readonly now: number;
  readonly anchor: Certificate;
  readonly published: Published;
}

async function checkChain(leaf: Certificate, { now, anchor, published }: ChainContext): Promise<readonly TimeWindow[]> {
  const intermediates = await issuersOf(leaf, anchor, published);
  if (!equalBytes((intermediates.at(-1) ?? leaf).issuerRaw, anchor.subjectRaw)) throw notUnderRoot();
  const lists: RevocationList[] = [];
  for (const certificate of [leaf, ...intermediates, anchor]) {
    const url = revocationListUrl(certificate);
    if (url !== null) lists.push(await published.list(url));
  }
  const revocation = new RevocationChecker(lists, 'allowed-without-distribution-point');
  const path = { leaf, intermediates, anchor, now, extendedKeyUsage: EKU_VTPM, keys: 'ec-or-rsa' } as const;
  const issuer = { key: publicKeyOf(anchor, 'ec-or-rsa'), maySignCrls: true };
  let rootWindow: TimeWindow;
  try {
    rootWindow = revocation.check(anchor, pathConstraintsOf(anchor), issuer, now);
  } catch (error) {
    // The list of another root with the same name fails here. That root is then the cause to name.
    verifyEvidencePath({ ...path, revocation: null });
    throw error;
  }
  return [rootWindow, ...verifyEvidencePath({ ...path, revocation }).windows];
}

/**
 * Follows the issuers from the leaf until a certificate names the anchor as its issuer, or has no URL for its issuer.
 */
async function issuersOf(leaf: Certificate, anchor: Certificate, published: Published): Promise<Certificate[]> {
  const found: Certificate[] = [];
  for (let at = leaf; !equalBytes(at.issuerRaw, anchor.subjectRaw);) {
    const url = issuerCertificateUrl(at);
    if (url === null) break;
    const issuer = await published.certificate(url);
    if (equalBytes(issuer.subjectRaw, issuer.issuerRaw)) break;
    if (found.length >= MAX_INTERMEDIATES)
      throw new VerificationError(
        'TPM_AK_CHAIN_TOO_LONG',
        `more than ${MAX_INTERMEDIATES} certificates above the attestation key`,
      );
    found.push(issuer);
    at = issuer;
  }
  return found;
}
