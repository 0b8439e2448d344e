import { judge, type Verdict } from '../appraisal/appraise.ts';
import { judgeDocument, judgeQuote, judgeReport } from '../appraisal/bare.ts';
import type { LaunchEvidence } from '../appraisal/image.ts';
import type { AppraisalPolicy } from '../appraisal/policy.ts';
import type { Attestation, PlatformEvidence, RuntimeEvent } from '../evidence/attestation.ts';
import type { AppInfo } from '../../lib/x509/app-info-extension.ts';
import { measuredEvents } from '../evidence/measured-events.ts';
import { appInfo, rawDeviceId } from '../evidence/measurements.ts';
import { checkQuoteSignatures, pckChainOf } from '../dcap/quote-signatures.ts';
import { snpOptionsOf, verifyAttestation, type VerifyOptions, verifyQuoteBytes } from '../evidence/verify.ts';
import type { Evidence, QuoteLog } from '../forms/evidence.ts';
import { parseNsmDocument } from '../nitro/document.ts';
import { nitroRoot } from '../nitro/root.ts';
import { verifyNsmDocument } from '../nitro/verify.ts';
import { legacyAttestation } from '../ra-tls/legacy-evidence.ts';
import { carriedCertificates } from '../sev-snp/certificates.ts';
import type { VerifiedAttestation } from '../evidence/verified.ts';
import { parseSnpReport } from '../sev-snp/report.ts';
import { verifySnpReport } from '../sev-snp/verify.ts';
import { parseQuote, type Quote } from '../tdx/quote.ts';
import { decodeAttestation } from '../wire/decode.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { attestationClaims, documentClaims, quoteClaims, reportClaims } from './claims.ts';
import type { Claims } from './verdict.ts';
import type { NeededAnchor } from '../roots/given-roots.ts';

/** Decoded evidence. */
export interface Examination {
  /** Trust anchors needed to verify it. */
  readonly anchors: readonly NeededAnchor[];
  /** @throws VerificationError, AppraisalError, CollateralError */
  readonly verify: (options: VerifyOptions) => Promise<Confirmed>;
}

/** Verified evidence. */
export interface Confirmed {
  readonly claims: Claims;
  /** Report data signed by the hardware; null when there are none. */
  readonly reportData: Uint8Array | null;
  /** null for evidence that names no application. */
  readonly appInfo: AppInfo | null;
  /** The device id before hashing; empty or zeros when the evidence names no device. */
  readonly rawDeviceId: Uint8Array;
  /** null for an SGX enclave, which boots no image. */
  readonly launch: LaunchEvidence | null;
  /** Run-time events that the hardware measured; none on SEV-SNP and Nitro, and for a quote without its log. */
  readonly measuredEvents: readonly RuntimeEvent[];
  /** VM configuration beside the evidence, JSON, or "". The host wrote it. */
  readonly vmConfig: string;
  /** The container, of which only parts are signed; absent for bare evidence. */
  readonly attestation?: Attestation;
  /** Absent likewise. */
  readonly verified?: VerifiedAttestation;
  /** As in `TcbFacts`; absent on other platforms than Intel's. */
  readonly behind?: readonly string[] | undefined;
  /** @throws VerificationError VM_CONFIG_MALFORMED */
  appraise(policy: AppraisalPolicy): Verdict;
}

/**
 * Decodes evidence of any kind.
 * @throws VerificationError
 */
export function examine({ kind, bytes, log }: Evidence): Examination {
  switch (kind) {
    case 'quote':
      return log === null ? examineQuote(parseQuote(bytes)) : examineAttestation(withLog(bytes, log));
    case 'snp-report':
      return examineReport(bytes);
    case 'nsm-document':
      return examineDocument(bytes);
    case 'attestation':
      return examineAttestation(decodeAttestation(bytes));
  }
}

/** A quote and its event log name the application, as an attestation does. */
function withLog(quote: Uint8Array, { eventLog, vmConfig }: QuoteLog): Attestation {
  const attestation = legacyAttestation(quote, eventLog);
  return { ...attestation, stack: { ...attestation.stack, config: vmConfig } };
}

/** Evidence that came without an event log and a configuration names no application. */
const BARE = { appInfo: null, measuredEvents: [], vmConfig: '' } as const;

function examineQuote(quote: Quote): Examination {
  return {
    anchors: [{ technology: 'tdx', certificates: () => pckChainOf(quote) }],
    verify: async (options) => {
      const verdict = await verifyQuoteBytes(quote, options).catch((error: unknown) =>
        explainMissingCollateral(error, quote, options),
      );
      const { report } = verdict;
      return {
        claims: quoteClaims(verdict),
        reportData: report.reportData,
        ...BARE,
        rawDeviceId: verdict.ppid,
        launch: report.kind === 'sgx' ? null : { kind: 'tdx', report, eventLog: [] },
        behind: verdict.tcb.behind,
        appraise: (policy) => judgeQuote(verdict, options.now, policy),
      };
    },
  };
}

/**
 * Without collateral nothing is accepted. But a forged quote should be reported as forged, not as lacking collateral.
 */
function explainMissingCollateral(error: unknown, quote: Quote, { now, roots }: VerifyOptions): never {
  if (error instanceof CollateralError) checkQuoteSignatures(quote, { now, root: roots.tdx });
  throw error;
}

/** A bare report has no certificates with it: all come from files or the key service. */
function examineReport(bytes: Uint8Array): Examination {
  const report = parseSnpReport(bytes);
  return {
    anchors: [{ technology: 'sevSnp', certificates: () => [] }],
    verify: async (options) => {
      const verdict = await verifySnpReport(report, [], snpOptionsOf(options));
      return {
        claims: reportClaims(report, verdict),
        reportData: report.reportData,
        ...BARE,
        rawDeviceId: report.chipId,
        launch: { kind: 'sev-snp', report },
        appraise: (policy) => judgeReport(report, verdict, policy),
      };
    },
  };
}

function examineDocument(bytes: Uint8Array): Examination {
  const document = parseNsmDocument(bytes);
  const { platform } = document;
  const technology = platform === 'nitro-enclave' ? 'nitroEnclave' : 'nitroTpm';
  return {
    anchors: [{ technology, certificates: () => [document.certificate, ...document.cabundle] }],
    verify: async ({ now, roots, cache }) => ({
      claims: documentClaims(
        verifyNsmDocument(bytes, {
          nowMs: now * 1000,
          root: nitroRoot(roots, platform),
          platform,
          memory: cache.certificates,
        }),
      ),
      reportData: document.userData,
      ...BARE,
      rawDeviceId: rawDeviceId({ kind: platform, document }),
      launch: { kind: platform, document },
      appraise: (policy) => judgeDocument(document, policy),
    }),
  };
}

function examineAttestation(attestation: Attestation): Examination {
  return {
    anchors: anchorsOf(attestation.platform),
    verify: async (options) => {
      const verified = await verifyAttestation(attestation, options);
      const info = appInfo(verified, { view: 'runtime' });
      return {
        claims: attestationClaims(verified, info),
        reportData: verified.reportData,
        appInfo: info,
        rawDeviceId: rawDeviceId(verified.platform),
        launch: verified.platform,
        measuredEvents: measuredEvents(verified),
        vmConfig: attestation.stack.config,
        attestation,
        verified,
        behind: verified.tcb?.behind,
        appraise: (policy) => judge(verified, policy),
      };
    },
  };
}

function anchorsOf(platform: PlatformEvidence): readonly NeededAnchor[] {
  switch (platform.kind) {
    case 'tdx':
      return [{ technology: 'tdx', certificates: () => pckChainOf(parseQuote(platform.quote)) }];
    case 'gcp-tdx':
      // The attestation key's certificate names an intermediate. Only fetching that one tells the root.
      return [
        { technology: 'tdx', certificates: () => pckChainOf(parseQuote(platform.quote)) },
        { technology: 'gcpTpm', certificates: () => [platform.tpmQuote.akCert] },
      ];
    case 'nitro-enclave':
      return [{ technology: 'nitroEnclave', certificates: () => nsmCertificates(platform.nsmQuote) }];
    case 'sev-snp':
      return [{ technology: 'sevSnp', certificates: () => snpCertificates(platform.certChain) }];
    case 'aws-nitro-tpm':
      return [{ technology: 'nitroTpm', certificates: () => nsmCertificates(platform.attestationDoc) }];
  }
}

function nsmCertificates(nsmQuote: Uint8Array): readonly Uint8Array[] {
  const { certificate, cabundle } = parseNsmDocument(nsmQuote);
  return [certificate, ...cabundle];
}

function snpCertificates(chain: readonly Uint8Array[]): readonly Uint8Array[] {
  const { intermediate, leaf } = carriedCertificates(chain, 'vcek');
  return [intermediate, leaf].flatMap((certificate) => (certificate === null ? [] : [certificate.raw]));
}
