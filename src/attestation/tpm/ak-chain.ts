import { equalBytes } from '../../lib/encoding/bytes.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import type { Certificate } from '../../lib/x509/certificate.ts';
import type { RevocationList } from '../../lib/x509/crl.ts';
import { pathConstraintsOf } from '../../lib/x509/path-constraints.ts';
import { publicKeyOf } from '../../lib/x509/path.ts';
import { issuerCertificateUrl, revocationListUrl } from '../../lib/x509/aia-urls.ts';
import { RevocationChecker } from '../../lib/x509/revocation.ts';
import type { TimeWindow } from '../../lib/x509/time-window.ts';
import { allowedUrl, type CertificateFetcher } from '../certificate-fetcher.ts';
import { CertificateMemory, parseAnchor } from '../certificate-memory.ts';
import { isSignedByAny, vouchedFor } from '../chained-certificates.ts';
import { notUnderRoot, verifyEvidencePath } from '../evidence-path.ts';

/** Extended key usage of vTPM certificates that have one: tcg-kp-EKCertificate (notes/attestation.md section 8). */
const EKU_VTPM = '2.23.133.8.1';
/** Most certificates between an attestation key and the root; Google has one. */
const MAX_INTERMEDIATES = 4;

/**
 * Certificates and revocation lists fetched for one verification. Each URL is fetched once, so certificates that name
 * each other reach the length limit without further requests.
 */
class Published {
  readonly #fetcher: CertificateFetcher;
  readonly #memory: CertificateMemory;
  readonly #certificates = new Map<string, Certificate>();
  readonly #lists = new Map<string, RevocationList>();

  constructor(fetcher: CertificateFetcher, memory: CertificateMemory) {
    this.#fetcher = fetcher;
    this.#memory = memory;
  }

  /** @throws VerificationError TPM_AK_URL_REFUSED, CERTIFICATE_…; CollateralError */
  async certificate(url: string): Promise<Certificate> {
    const known = this.#certificates.get(url);
    if (known !== undefined) return known;
    const certificate = this.#memory.parse(await this.#fetcher.fetch(allowedUrl(this.#fetcher, url), 'certificate'));
    this.#certificates.set(url, certificate);
    return certificate;
  }

  /** @throws VerificationError TPM_AK_URL_REFUSED, CRL_MALFORMED; CollateralError */
  async list(url: string): Promise<RevocationList> {
    const known = this.#lists.get(url);
    if (known !== undefined) return known;
    const list = this.#memory.parseList(await this.#fetcher.fetch(allowedUrl(this.#fetcher, url), 'crl'));
    this.#lists.set(url, list);
    return list;
  }

  /**
   * Reports to the fetcher which answers are signed up to the anchor. The result of the verification does not matter: a
   * revocation list is genuine also when it revokes the leaf, and a forged leaf does not discredit the lists it names.
   */
  judge(anchor: Certificate): void {
    const vouched = vouchedFor(anchor, [...this.#certificates.values()]);
    for (const [url, certificate] of this.#certificates)
      this.#fetcher.judge?.(url, 'certificate', vouched.has(certificate));
    for (const [url, list] of this.#lists) {
      const isGenuine = isSignedByAny(vouched, list);
      if (isGenuine) this.#memory.rememberList(list);
      this.#fetcher.judge?.(url, 'crl', isGenuine);
    }
  }
}

export interface AkChainOptions {
  /** Unix seconds. */
  readonly now: number;
  /** DER certificate. */
  readonly root: Uint8Array;
  readonly certificates: CertificateFetcher;
  readonly memory?: CertificateMemory;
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
  { now, root, certificates, memory = new CertificateMemory() }: AkChainOptions,
): Promise<readonly TimeWindow[]> {
  const anchor = parseAnchor(root);
  const published = new Published(certificates, memory);
  try {
    return await checkChain(leaf, { now, anchor, published, memory });
  } finally {
    published.judge(anchor);
  }
}

interface ChainContext {
  readonly now: number;
  readonly anchor: Certificate;
  readonly published: Published;
  readonly memory: CertificateMemory;
}

async function checkChain(
  leaf: Certificate,
  { now, anchor, published, memory }: ChainContext,
): Promise<readonly TimeWindow[]> {
  const intermediates = await issuersOf(leaf, anchor, published);
  if (!equalBytes((intermediates.at(-1) ?? leaf).issuerRaw, anchor.subjectRaw)) throw notUnderRoot();
  const lists: RevocationList[] = [];
  for (const certificate of [leaf, ...intermediates, anchor]) {
    const url = revocationListUrl(certificate);
    if (url !== null) lists.push(await published.list(url));
  }
  const revocation = new RevocationChecker(lists, 'allowed-without-distribution-point');
  const path = { leaf, intermediates, anchor, now, extendedKeyUsage: EKU_VTPM, keys: 'ec-or-rsa', memory } as const;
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
