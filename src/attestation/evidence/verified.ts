import type { TcbFacts } from '../dcap/verify-quote.ts';
import type { NsmDocument } from '../nitro/document.ts';
import type { MrConfig } from '../sev-snp/mr-config.ts';
import type { SnpReport } from '../sev-snp/report.ts';
import type { TdReport } from '../tdx/quote.ts';
import type { TeeVariant } from '../tee-variant.ts';
import type { VerifiedTpmQuote } from '../tpm/verify.ts';
import type { Attestation, TdxEvent } from './attestation.ts';

/** Signed data of each platform, for appraisal and image verification. */
export type PlatformClaims =
  | {
      readonly kind: 'tdx';
      readonly report: TdReport;
      readonly ppid: Uint8Array;
      /** Of its boot events, only what replays to a register is proven. */
      readonly eventLog: readonly TdxEvent[];
      /** RTMR3 after `boot-mr-done`, or after all events where there is none. */
      readonly bootRtmr3: Uint8Array;
    }
  | {
      readonly kind: 'gcp-tdx';
      readonly report: TdReport;
      readonly ppid: Uint8Array;
      readonly tpm: VerifiedTpmQuote;
      /** PCR 14 at the same point. */
      readonly bootPcr14: Uint8Array;
    }
  | { readonly kind: 'nitro-enclave'; readonly document: NsmDocument }
  | { readonly kind: 'aws-nitro-tpm'; readonly document: NsmDocument; readonly bootPcr14: Uint8Array }
  | {
      readonly kind: 'sev-snp';
      readonly report: SnpReport;
      readonly mrConfig: MrConfig;
      /** As in `SnpVerdict`. */
      readonly tcbProblem: string | null;
      readonly revocationChecked: boolean;
    };

/** Evidence that passed every authenticity check at `verifiedAt`. */
export interface VerifiedAttestation {
  readonly variant: TeeVariant;
  readonly attestation: Attestation;
  /** 64 bytes, signed by the hardware. */
  readonly reportData: Uint8Array;
  readonly platform: PlatformClaims;
  /** TCB status: Intel's, or the equivalent word for SEV-SNP; "" where the platform has none (Nitro Enclave). */
  readonly tcbStatus: string;
  readonly advisoryIds: readonly string[];
  /** Date and edition of Intel's TCB status; null on other platforms. */
  readonly tcb: TcbFacts | null;
  /** Unix seconds. */
  readonly verifiedAt: number;
  /** Unix seconds; the first certificate, CRL or TCB info in use expires then. */
  readonly validUntil: number;
}
