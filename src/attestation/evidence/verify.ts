import { createHash } from 'node:crypto';
import { REPORT_DATA_TAG, taggedReportData } from '../../lib/crypto/report-data.ts';
import { equalBytes, isAllZero, isBytes } from '../../lib/encoding/bytes.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { withContext } from '../../lib/errors/with-context.ts';
import { type CertificateFetcher, DEFAULT_AMD_KDS_URL, NO_CERTIFICATES } from '../certificate-fetcher.ts';
import type { CheckedCollateral } from '../dcap/checked-collateral.ts';
import { lacksPckChain, ownChain, pckChainRequestOf, signedReportKey, withPckChain } from '../dcap/missing-chain.ts';
import { collateralRequestOf } from '../dcap/pck-chain.ts';
import { type QuoteVerdict, verifyQuoteWith } from '../dcap/verify-quote.ts';
import { BOOT_MR_DONE } from '../event-log/boundary.ts';
import { replayWithMark } from '../event-log/replay.ts';
import { checkV2Events } from '../event-log/v2-events.ts';
import { isOfOtherRoot } from '../evidence-path.ts';
import type { Sources } from '../sources.ts';
import { parseQuote, type Quote, type TdReport } from '../tdx/quote.ts';
import { checkPcr14 } from '../tpm/event-pcr.ts';
import { type Pcrs, quotedPcr } from '../tpm/pcrs.ts';
import { verifyTpmQuote } from '../tpm/verify.ts';
import type { SnpInputs, SnpOptions } from '../sev-snp/verify.ts';
import type { TrustRoots } from '../trust-roots.ts';
import { measuredAppEpoch } from './app-epoch.ts';
import type { Attestation, PlatformEvidence, StackEvidence } from './attestation.ts';
import { assertUnderRoot, checkQuoteSignatures } from '../dcap/quote-signatures.ts';
import type { VerifiedAttestation } from './verified.ts';
import type { VerifierCache } from './verifier-cache.ts';
import { verifyNitro } from './verify-nitro.ts';
import { verifySevSnp } from './verify-sev-snp.ts';

export interface VerifyOptions extends Pick<Sources, 'collateral' | 'amdKdsUrl'> {
  /** Unix seconds; fractions matter where the evidence has them. */
  readonly now: number;
  readonly roots: TrustRoots;
  /**
   * Fetches AMD's certificates, and the issuers and revocation lists of vTPM keys; by default nothing can be fetched.
   */
  readonly certificates?: CertificateFetcher;
  readonly sevSnp?: SnpInputs;
  readonly cache: VerifierCache;
}

/**
 * Verifies that an attestation is genuine at `options.now`: first the vendor's signatures, then that event log and
 * report data belong to the signed evidence (notes/attestation.md section 5.2). `appraise` decides whether it is
 * acceptable.
 * @throws VerificationError with the code of the first check that failed
 * @throws AppraisalError DEBUG_MODE for a debuggable trust domain or SEV-SNP guest
 * @throws CollateralError when collateral or certificates are unavailable
 */
export async function verifyAttestation(
  attestation: Attestation,
  options: VerifyOptions,
): Promise<VerifiedAttestation> {
  checkPodPayload(attestation.stack);
  const verified = await verifyPlatform(attestation, options);
  // Throws if the log is ambiguous about the epoch, so that no later reader has to choose.
  measuredAppEpoch(verified);
  return verified;
}

async function verifyPlatform(attestation: Attestation, options: VerifyOptions): Promise<VerifiedAttestation> {
  const { platform } = attestation;
  switch (platform.kind) {
    case 'tdx':
      return verifyTdx(attestation, platform, options);
    case 'gcp-tdx':
      return verifyGcpTdx(attestation, platform, options);
    case 'nitro-enclave':
    case 'aws-nitro-tpm':
      return verifyNitro(attestation, platform, options);
    case 'sev-snp':
      return verifySevSnp(attestation, platform, snpOptionsOf(options));
  }
}

export function snpOptionsOf(options: VerifyOptions): SnpOptions {
  const { now, roots, certificates = NO_CERTIFICATES, amdKdsUrl = DEFAULT_AMD_KDS_URL } = options;
  return {
    ...options.sevSnp,
    now,
    roots: roots.sevSnp,
    certificates,
    kdsUrl: amdKdsUrl,
    memory: options.cache.certificates,
  };
}

/**
 * Verifies a bare TDX or SGX quote with collateral from the getter.
 * @param reportData expected report data, or null. A quote with others causes no request: genuine quotes of many
 *   machines are public, and anybody can send them
 * @throws as `verifyAttestation`
 */
export async function verifyQuoteBytes(
  quote: Uint8Array | Quote,
  options: VerifyOptions,
  reportData: Uint8Array | null = null,
): Promise<QuoteVerdict> {
  const parsed = isBytes(quote) ? parseQuote(quote) : quote;
  const { now, roots, collateral, cache } = options;
  if (lacksPckChain(parsed)) return verifyWithoutChain(parsed, options, reportData);
  const request = collateralRequestOf(parsed, (der) => cache.certificates.parse(der));
  let checked: CheckedCollateral;
  try {
    const fetched = await collateral.getCollateral(request, () => checkBeforeLookup(parsed, options, reportData));
    checked = cache.checked(request, fetched, { root: roots.tdx, now });
  } catch (error) {
    if (!isOfOtherRoot(error)) assertUnderRoot(parsed, { now, root: roots.tdx });
    throw error;
  }
  return verifyQuoteWith(checked, parsed, now);
}

/** Finds the PCK chain of a quote that has an encrypted platform id in its place, and judges the quote by it. */
async function verifyWithoutChain(
  quote: Quote,
  options: VerifyOptions,
  reportData: Uint8Array | null,
): Promise<QuoteVerdict> {
  const { now, collateral, cache } = options;
  const request = pckChainRequestOf(quote);
  const key = signedReportKey(request.qeReport, request.qeReportSignature);
  const known = cache.pckChains?.get(key);
  if (known !== undefined && now <= known.validUntil)
    return verifyQuoteBytes(withPckChain(quote, known.pem), options, reportData);
  checkBeforeLookup(quote, options, reportData);
  const pem = ownChain(request, (await collateral.getPckChain?.(request)) ?? null);
  const verdict = await verifyQuoteBytes(withPckChain(quote, pem), options, reportData);
  cache.pckChains?.set(key, { pem, validUntil: verdict.validUntil });
  return verdict;
}

function checkBeforeLookup(quote: Quote, { now, roots }: VerifyOptions, reportData: Uint8Array | null): void {
  checkQuoteSignatures(quote, { now, root: roots.tdx });
  if (reportData !== null) checkReportData(quote.report, reportData);
}

async function verifyTdx(
  attestation: Attestation,
  platform: Extract<PlatformEvidence, { kind: 'tdx' }>,
  options: VerifyOptions,
): Promise<VerifiedAttestation> {
  const { stack } = attestation;
  const verdict = await verifyQuoteBytes(platform.quote, options, stack.reportData);
  const report = intelModuleReport(verdict);
  const bootRtmr3 = checkRtmr3(report, stack);
  checkReportData(report, stack.reportData);
  checkV2Events(platform.eventLog);
  return {
    variant: 'dstack-tdx',
    attestation,
    reportData: report.reportData,
    platform: { kind: 'tdx', report, ppid: verdict.ppid, eventLog: platform.eventLog, bootRtmr3 },
    tcbStatus: verdict.status,
    advisoryIds: verdict.advisoryIds,
    tcb: verdict.tcb,
    verifiedAt: options.now,
    validUntil: verdict.validUntil,
  };
}

function checkReportData({ reportData }: Quote['report'], expected: Uint8Array): void {
  if (!equalBytes(reportData, expected))
    throw new VerificationError('REPORT_DATA_MISMATCH', 'tdx report_data mismatch');
}

/** The report of a trust domain whose TDX module Intel signed; the signer register is zero only then. */
function intelModuleReport({ report }: QuoteVerdict): TdReport {
  if (report.kind === 'sgx')
    throw new VerificationError('QUOTE_BODY_NOT_FOR_TEE', 'the quote is not of a trust domain');
  if (!isAllZero(report.mrSignerSeam))
    throw new VerificationError('TDX_MODULE_SIGNER_NOT_INTEL', 'the TDX module is not signed by Intel');
  return report;
}

/**
 * All run-time events count, also those of applications, because the register measures them all.
 * @returns the register after `boot-mr-done`
 */
function checkRtmr3(report: TdReport, { runtimeEvents }: StackEvidence): Uint8Array {
  const quoted = report.rtmrs[3];
  const { end, atMark } = replayWithMark(runtimeEvents, 'sha384', BOOT_MR_DONE);
  if (equalBytes(quoted, end)) return atMark;
  throw new VerificationError('RTMR3_MISMATCH', `RTMR3 mismatch, quoted: ${hex(quoted)}, replayed: ${hex(end)}`);
}

/**
 * Verifies both quotes, and that the vTPM's machine presents the TDX quote as its own: the vTPM signed the hash of that
 * whole quote, including its padding (trap T4), and PCR 14 contains the same events as RTMR3. The quotes are from one machine
 * only if the code beside the vTPM is honest, since a vTPM signs any hash.
 */
async function verifyGcpTdx(
  attestation: Attestation,
  platform: Extract<PlatformEvidence, { kind: 'gcp-tdx' }>,
  options: VerifyOptions,
): Promise<VerifiedAttestation> {
  const { quote, eventLog, tpmQuote } = platform;
  const domain = await verifyTdx(attestation, { kind: 'tdx', quote, eventLog }, options);
  const { now, roots, certificates = NO_CERTIFICATES, cache } = options;
  const ofTpm = { now, root: roots.gcpTpm, certificates, memory: cache.certificates };
  const tpm = await verifyTpmQuote(tpmQuote, ofTpm).catch((error: unknown) => {
    throw withContext(error, 'failed to verify TPM quote');
  });
  if (!createHash('sha256').update(quote).digest().equals(tpm.extraData)) {
    throw new VerificationError('TPM_QUALIFYING_DATA_MISMATCH', 'tpm qualified_data mismatch');
  }
  const bootPcr14 = checkGcpPcrs(tpm.pcrs, attestation.stack);
  if (domain.platform.kind !== 'tdx') throw new TypeError('a verified trust domain is of kind tdx');
  return {
    ...domain,
    variant: 'dstack-gcp-tdx',
    platform: { ...domain.platform, kind: 'gcp-tdx', tpm, bootPcr14 },
    validUntil: Math.min(domain.validUntil, tpm.validUntil),
  };
}

/**
 * PCR 14 must match the events; PCR 0 and 2 must be present, because measurements use them.
 * @returns PCR 14 after `boot-mr-done`
 */
function checkGcpPcrs(pcrs: Pcrs, { runtimeEvents }: StackEvidence): Uint8Array {
  quotedPcr(pcrs, 0);
  quotedPcr(pcrs, 2);
  return checkPcr14(pcrs, runtimeEvents, 'sha256');
}

/** A pod's report data are a hash of its payload. Checked before any other work (notes/attestation.md section 4). */
function checkPodPayload({ reportData, reportDataPayload }: StackEvidence): void {
  if (reportDataPayload === null) return;
  const expected = taggedReportData(REPORT_DATA_TAG.appData, Buffer.from(reportDataPayload, 'utf8'));
  if (!equalBytes(reportData, expected))
    throw new VerificationError('REPORT_DATA_MISMATCH', 'report data does not match its payload');
}
