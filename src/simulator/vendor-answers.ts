import { answersOfCollateral } from '../attestation/dcap/answers-of-collateral.ts';
import { type RecordedAnswer, targetOf } from '../attestation/recording.ts';
import { SNP_PRODUCTS } from '../attestation/sev-snp/product.ts';
import { kdsAnswers } from './snp/snp-certificates.ts';
import { createDevelopmentSnpPki, DEVELOPMENT_KDS, developmentSnpCrl } from './snp/snp-pki.ts';
import { createDevelopmentCollateral } from './tdx/tdx-collateral.ts';
import { DEVELOPMENT_MACHINE } from './tdx/tdx-machine.ts';
import { createDevelopmentTdxPki } from './tdx/tdx-pki.ts';
import { createDevelopmentTpmPki } from './tpm/tpm-pki.ts';

const HOUR = 3_600;
const DAY = 86_400;

/**
 * A name that never resolves (RFC 6761 section 6.4): the answers are passed on directly, or served under another name.
 */
const PCCS = 'http://pccs.development.invalid';

export interface VendorOptions {
  /** Unix seconds. */
  readonly now: number;
  /** Base URL in the AIA and CRL addresses of the vTPM's certificates; by default one that never resolves. */
  readonly publishedAt?: string;
}

/**
 * Answers of Intel's, Google's and AMD's servers about the machines of a seed: collateral for the quotes, certificates
 * and revocation lists of the vTPM, certificates of the SEV-SNP chip, and AMD's revocation lists. All have
 * the dates of development collateral.
 * @throws TypeError unless `seed` is 32 bytes
 */
export function vendorAnswers(seed: Uint8Array, { now, publishedAt }: VendorOptions): readonly RecordedAnswer[] {
  const hour = Math.floor(now / HOUR) * HOUR;
  const crlWindow = { thisUpdate: hour - DAY, nextUpdate: hour + 30 * DAY };
  const { published } = createDevelopmentTpmPki(seed, { crlWindow, base: publishedAt });
  const ofChip = kdsAnswers(createDevelopmentSnpPki(seed));
  return [
    ...intelAnswers(seed, now),
    ...Array.from(published, ([url, body]) => answer(url, {}, body)),
    ...Array.from(ofChip, ([target, body]) => answer(DEVELOPMENT_KDS + target, {}, body)),
    ...SNP_PRODUCTS.map((product) =>
      answer(`${DEVELOPMENT_KDS}/vcek/v1/${product}/crl`, {}, developmentSnpCrl(seed, product, crlWindow)),
    ),
  ];
}

function intelAnswers(seed: Uint8Array, now: number): RecordedAnswer[] {
  const collateral = createDevelopmentCollateral(createDevelopmentTdxPki(seed), { now });
  const wanted = { tee: 'tdx', fmspc: DEVELOPMENT_MACHINE.fmspc, ca: 'platform' } as const;
  const types = ['application/pkix-crl', 'application/json', 'application/json', 'text/plain'];
  return answersOfCollateral(collateral, wanted, PCCS).map(({ url, headers, body }, at) => {
    const chain = headers['TCB-Info-Issuer-Chain'];
    // The older name, which some clients still ask for.
    const older = chain === undefined ? {} : { 'SGX-TCB-Info-Issuer-Chain': chain };
    return answer(url, { 'Content-Type': types[at] ?? '', ...headers, ...older }, body);
  });
}

function answer(url: string, headers: Readonly<Record<string, string>>, body: Uint8Array): RecordedAnswer {
  return { url, target: targetOf(url), status: 200, headers, body };
}
