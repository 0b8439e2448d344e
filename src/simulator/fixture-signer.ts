import type { CollateralGetter } from '../attestation/collateral.ts';
import type { PlatformEvidence } from '../attestation/evidence/attestation.ts';
import type { EvidenceSource } from '../attestation/evidence/evidence-source.ts';
import { parseNsmDocument } from '../attestation/nitro/document.ts';
import { productOf } from '../attestation/sev-snp/product.ts';
import { parseSnpReport } from '../attestation/sev-snp/report.ts';
import { parseQuote } from '../attestation/tdx/quote.ts';
import { sha256 } from '../lib/crypto/sha256.ts';
import { EvidenceSourceError } from '../lib/errors/evidence-source-error.ts';
import { createDevelopmentNsm } from './nitro/development-nsm.ts';
import { snpCertificateChain } from './snp/snp-certificates.ts';
import { createDevelopmentSnpPki, DEFAULT_PRODUCT } from './snp/snp-pki.ts';
import { signSnpReport } from './snp/snp-report.ts';
import { createDevelopmentCollateralGetter } from './tdx/tdx-collateral.ts';
import { createDevelopmentTdxPki } from './tdx/tdx-pki.ts';
import { createDevelopmentQuoter } from './tdx/tdx-quote.ts';
import { createDevelopmentTpmPki } from './tpm/tpm-pki.ts';
import { signTpmQuote } from './tpm/tpm-quote.ts';

/** Signs evidence that has a recording's measurements with development keys. */
export interface FixtureSigner<Evidence = PlatformEvidence> {
  /** DER. */
  readonly roots: readonly Uint8Array[];
  readonly collateral: CollateralGetter | null;
  readonly nsmDocument: EvidenceSource['nsmDocument'];
  /** @param reportData 64 bytes */
  resign(reportData: Uint8Array): Promise<Evidence>;
}

/** Number of PCRs that a selection of three octets can name (TPM 2.0 Library Part 2, section 10.6.2). */
const MAX_PCRS = 24;

/**
 * @param clock Unix seconds
 * @throws EvidenceSourceError NOT_THIS_PLATFORM for evidence of SGX;
 *   DEVICE_FAILED for PCR values that no quote can cover
 */
export function createFixtureSigner(recorded: PlatformEvidence, seed: Uint8Array, clock: () => number): FixtureSigner {
  switch (recorded.kind) {
    case 'tdx':
      return tdxSigner(recorded, seed, clock);
    case 'gcp-tdx':
      return gcpSigner(recorded, seed, clock);
    case 'nitro-enclave':
      return nitroSigner(recorded.nsmQuote, seed, clock);
    case 'sev-snp':
      return snpSigner(recorded, seed);
    case 'aws-nitro-tpm':
      return nitroSigner(recorded.attestationDoc, seed, clock);
  }
}

/**
 * The quote has the development machine's TCB and TDX module, which belong to the signing platform, not to the guest.
 */
function tdxSigner<Evidence extends { readonly quote: Uint8Array }>(
  recorded: Evidence,
  seed: Uint8Array,
  clock: () => number,
): FixtureSigner<Evidence> {
  const { report } = parseQuote(recorded.quote);
  if (report.kind === 'sgx')
    throw new EvidenceSourceError('NOT_THIS_PLATFORM', 'the recorded quote is of SGX, not TDX');
  const pki = createDevelopmentTdxPki(seed);
  const quoter = createDevelopmentQuoter(seed, pki);
  return {
    roots: [pki.root],
    collateral: createDevelopmentCollateralGetter(pki, clock),
    nsmDocument: null,
    resign: async (reportData) => ({ ...recorded, quote: quoter.quote(report, reportData) }),
  };
}

function gcpSigner(
  recorded: PlatformEvidence & { readonly kind: 'gcp-tdx' },
  seed: Uint8Array,
  clock: () => number,
): FixtureSigner {
  const tdx = tdxSigner(recorded, seed, clock);
  const { pcrValues, eventLog } = recorded.tpmQuote;
  const isOneSelection = pcrValues.every(({ index }, i) => index < MAX_PCRS && index > (pcrValues[i - 1]?.index ?? -1));
  if (!isOneSelection)
    throw new EvidenceSourceError('DEVICE_FAILED', `recorded PCR values are not ascending and below ${MAX_PCRS}`);
  const tpmPki = createDevelopmentTpmPki(seed);
  return {
    ...tdx,
    roots: [...tdx.roots, tpmPki.root],
    async resign(reportData) {
      const { quote } = await tdx.resign(reportData);
      const qualifyingData = sha256(quote);
      return { ...recorded, quote, tpmQuote: signTpmQuote(tpmPki, { qualifyingData, pcrValues, eventLog, upMs: 0 }) };
    },
  };
}

function nitroSigner(recorded: Uint8Array, seed: Uint8Array, clock: () => number): FixtureSigner {
  const { platform: kind, pcrs, moduleId } = parseNsmDocument(recorded);
  const nsm = createDevelopmentNsm({ platform: kind, seed, clock, pcrs, moduleId });
  return {
    roots: [nsm.root],
    collateral: null,
    nsmDocument: kind === 'nitro-enclave' ? nsm.document : null,
    async resign(reportData) {
      const document = await nsm.document({ userData: reportData, nonce: null, publicKey: null });
      return kind === 'nitro-enclave' ? { kind, nsmQuote: document } : { kind, attestationDoc: document };
    },
  };
}

/** The report has the development machine's chip and firmware; the evidence includes its certificates. */
function snpSigner(recorded: PlatformEvidence & { readonly kind: 'sev-snp' }, seed: Uint8Array): FixtureSigner {
  const report = parseSnpReport(recorded.report);
  const pki = createDevelopmentSnpPki(seed, {
    product: report.cpuId === null ? DEFAULT_PRODUCT : productOf(report.cpuId),
  });
  const certChain = snpCertificateChain(pki, 'pair');
  return {
    roots: [pki.root],
    collateral: null,
    nsmDocument: null,
    resign: async (reportData) => ({
      ...recorded,
      report: await signSnpReport({ ...report, reportData }, pki),
      certChain,
    }),
  };
}
