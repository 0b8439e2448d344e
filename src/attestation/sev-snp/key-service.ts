import { isAllZero } from '../../lib/encoding/bytes.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import type { Certificate } from '../../lib/x509/certificate.ts';
import type { RevocationList } from '../../lib/x509/crl.ts';
import { parsePemChain } from '../../lib/x509/pem.ts';
import type { CertificateFetcher, CertificateSourceKind } from '../certificate-fetcher.ts';
import { CertificateMemory } from '../certificate-memory.ts';
import { isSignedByAny, vouchedFor } from '../chained-certificates.ts';
import { type Endorsement, readCertificate } from './certificates.ts';
import { hardwareId, type SnpProduct, tcbOf } from './product.ts';
import type { SnpReport } from './report.ts';

/** A chain has an intermediate and a root; the limit leaves room for a service that adds certificates. */
const MAX_CHAIN = 4;

/**
 * AMD's Key Distribution Service, or one that answers like it (AMD 57230, chapter 4; notes/attestation.md section 5.6).
 */
export class KeyService {
  readonly #base: string;
  readonly #fetcher: CertificateFetcher;
  readonly #memory: CertificateMemory;
  /** Answers since the last call of `judge`. */
  readonly #fetched: {
    readonly url: string;
    readonly kind: CertificateSourceKind;
    readonly certificate: Certificate;
  }[] = [];
  readonly #lists: { readonly url: string; readonly list: RevocationList }[] = [];

  /** @param base URL up to and including `/vcek/v1`, with or without a slash at its end */
  constructor(base: string, fetcher: CertificateFetcher, memory = new CertificateMemory()) {
    this.#base = base.replace(/\/+$/, '');
    this.#fetcher = fetcher;
    this.#memory = memory;
  }

  /**
   * The certificate between root and signing key. The root in the same answer is ignored.
   * @throws CollateralError when it is unavailable or no certificate
   */
  async intermediate(product: SnpProduct, endorsement: Endorsement): Promise<Certificate> {
    return this.#fetch(`${this.#baseOf(endorsement)}/${product}/cert_chain`, 'amd-chain', (body) =>
      this.#memory.parse(parsePemChain(Buffer.from(body).toString('latin1'), MAX_CHAIN)[0]),
    );
  }

  /**
   * The certificate of the chip's key at the report's firmware level.
   * @throws CollateralError when it is unavailable or no certificate
   */
  async chipCertificate(
    product: SnpProduct,
    { chipId, reportedTcb }: Pick<SnpReport, 'chipId' | 'reportedTcb'>,
  ): Promise<Certificate> {
    const chip = hardwareId(product, chipId);
    if (isAllZero(chip))
      throw new CollateralError(
        'COLLATERAL_UNAVAILABLE',
        'the amd sev-snp report hides its chip, whose certificate cannot be asked for then',
      );
    const { fmc, bootLoader, tee, snp, microcode } = tcbOf(product, reportedTcb);
    const levels = `${fmc === null ? '' : `fmcSPL=${fmc}&`}blSPL=${bootLoader}&teeSPL=${tee}&snpSPL=${snp}&ucodeSPL=${microcode}`;
    return this.#fetch(`${this.#base}/${product}/${hex(chip)}?${levels}`, 'amd-vcek', (body) =>
      readCertificate(body, this.#memory),
    );
  }

  /** The revocation list of a product line, not yet trusted; null when it is unavailable or unreadable. */
  async revocationList(product: SnpProduct, endorsement: Endorsement): Promise<RevocationList | null> {
    const url = `${this.#baseOf(endorsement)}/${product}/crl`;
    try {
      const list = this.#memory.parseList(await this.#fetcher.fetch(url, 'amd-crl'));
      this.#lists.push({ url, list });
      return list;
    } catch (error) {
      if (error instanceof CollateralError || error instanceof VerificationError) return null;
      throw error;
    }
  }

  /**
   * Reports to the fetcher which answers since the last call are signed up to the root.
   * @param carried an intermediate that came with the report
   */
  judge(root: Certificate, carried: Certificate | null): void {
    for (const { url, list } of this.#lists.splice(0)) {
      const isGenuine = isSignedByAny([root], list);
      if (isGenuine) this.#memory.rememberList(list);
      this.#fetcher.judge?.(url, 'amd-crl', isGenuine);
    }
    const answers = this.#fetched.splice(0);
    if (this.#fetcher.judge === undefined || answers.length === 0) return;
    const vouched = vouchedFor(root, [
      ...answers.map(({ certificate }) => certificate),
      ...(carried === null ? [] : [carried]),
    ]);
    for (const { url, kind, certificate } of answers) this.#fetcher.judge(url, kind, vouched.has(certificate));
  }

  #baseOf(endorsement: Endorsement): string {
    return endorsement === 'vlek' ? this.#base.replace(/\/vcek\/v1$/, '/vlek/v1') : this.#base;
  }

  async #fetch(
    url: string,
    kind: CertificateSourceKind,
    read: (body: Uint8Array) => Certificate,
  ): Promise<Certificate> {
    const body = await this.#fetcher.fetch(url, kind);
    try {
      const certificate = read(body);
      this.#fetched.push({ url, kind, certificate });
      return certificate;
    } catch (cause) {
      if (!(cause instanceof VerificationError)) throw cause;
      // An unreadable answer of the service is a collateral error: it says nothing about the evidence.
      const message = 'the AMD key service did not answer with a certificate';
      throw new CollateralError('COLLATERAL_ANSWER_INVALID', message, { cause });
    }
  }
}
