import { VerificationError } from '../../lib/errors/verification-error.js';
import { type Certificate, parseCertificate } from '../../lib/x509/certificate.js';
import { parseCrl, type RevocationList } from '../../lib/x509/crl.js';
import type { CertificateFetcher } from '../certificate-fetcher.js';
import { isSignedByAny, vouchedFor } from '../chained-certificates.js';

/**
 * Certificates and revocation lists fetched for one verification. Each URL is fetched once, so certificates that name
 * each other reach the length limit without further requests.
 */
export class Published {
  readonly #fetcher: CertificateFetcher;
  readonly #certificates = new Map<string, Certificate>();
  readonly #lists = new Map<string, RevocationList>();

  constructor(fetcher: CertificateFetcher) {
    this.#fetcher = fetcher;
  }

  /** @throws VerificationError TPM_AK_URL_REFUSED, CERTIFICATE_…; CollateralError */
  async certificate(url: string): Promise<Certificate> {
    const known = this.#certificates.get(url);
    if (known !== undefined) return known;
    const certificate = parseCertificate(await this.#fetcher.fetch(this.#allowed(url), 'certificate'));
    this.#certificates.set(url, certificate);
    return certificate;
  }

  /** @throws VerificationError TPM_AK_URL_REFUSED, CRL_MALFORMED; CollateralError */
  async list(url: string): Promise<RevocationList> {
    const known = this.#lists.get(url);
    if (known !== undefined) return known;
    const list = parseCrl(await this.#fetcher.fetch(this.#allowed(url), 'crl'));
    this.#lists.set(url, list);
    return list;
  }

  /**
   * Reports to the fetcher which answers are signed up to the anchor. The result of the verification does not matter: a
   * revocation list is genuine also when it revokes the leaf, and a forged leaf does not discredit the lists it names.
   */
  judge(anchor: Certificate): void {
    if (this.#fetcher.judge === undefined) return;
    const vouched = vouchedFor(anchor, [...this.#certificates.values()]);
    for (const [url, certificate] of this.#certificates)
      this.#fetcher.judge(url, 'certificate', vouched.has(certificate));
    for (const [url, list] of this.#lists) this.#fetcher.judge(url, 'crl', isSignedByAny(vouched, list));
  }

  #allowed(url: string): string {
    if (this.#fetcher.allows(url)) return url;
    throw new VerificationError(
      'TPM_AK_URL_REFUSED',
      'a certificate of the attestation key names a host that is not configured',
    );
  }
}
