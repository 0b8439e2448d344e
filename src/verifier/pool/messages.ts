import type { CertificateSourceKind } from '../../attestation/certificate-fetcher.ts';
import type { CollateralRequest, PckChainRequest, QuoteCollateral } from '../../attestation/collateral.ts';
import type { Attestation } from '../../attestation/evidence/attestation.ts';
import type { VerifiedAttestation } from '../../attestation/evidence/verified.ts';
import type { SentEvidence } from '../../attestation/ra-tls/sent-evidence.ts';
import type { TrustRoots } from '../../attestation/trust-roots.ts';
import type { PackedError } from './packed-error.ts';

/** Data a thread starts with. */
export interface ThreadData {
  readonly roots: TrustRoots;
  readonly amdKdsUrl: string;
}

/** To a thread: evidence to verify as of `now` (unix seconds), and responses to its requests. */
export type ToThread =
  | {
      readonly kind: 'verify';
      readonly job: number;
      readonly evidence: Attestation | SentEvidence;
      /** True if the caller has the decoded attestation. */
      readonly isHeld: boolean;
      readonly now: number;
    }
  | { readonly kind: 'answer'; readonly question: number; readonly answer: ThreadResponse };

/**
 * From a thread. `read` is the attestation in its certificate form if the thread decoded it, and null if the caller
 * already has it. The event log in `verified` is then empty too, since copying its events is slow.
 */
export type FromThread =
  | {
      readonly kind: 'verified';
      readonly job: number;
      readonly verified: Omit<VerifiedAttestation, 'attestation'>;
      readonly read: Attestation | null;
    }
  | { readonly kind: 'refused'; readonly job: number; readonly error: PackedError }
  | { readonly kind: 'question'; readonly question: number; readonly about: ThreadRequest }
  | {
      readonly kind: 'judge';
      readonly url: string;
      readonly published: CertificateSourceKind;
      readonly verified: boolean;
    };

export type ThreadRequest =
  /**
   * `held`: edition of the collateral the thread has for this request, or null. `genuine`: the quote passed all checks
   * that need no collateral.
   */
  | {
      readonly of: 'collateral';
      readonly request: CollateralRequest;
      readonly held: number | null;
      readonly genuine: boolean;
    }
  | { readonly of: 'pck-chain'; readonly request: PckChainRequest; readonly sender: string | null }
  | {
      readonly of: 'published';
      readonly url: string;
      readonly published: CertificateSourceKind;
      readonly sender: string | null;
    };

export type ThreadResponse =
  /** `collateral` is null when the thread holds that edition. */
  | { readonly of: 'collateral'; readonly edition: number; readonly collateral: QuoteCollateral | null }
  /** The collateral must be fetched. The thread first checks the quote's signatures, then asks again. */
  | { readonly of: 'unfetched' }
  | { readonly of: 'pck-chain'; readonly pem: string | null }
  | { readonly of: 'published'; readonly body: Uint8Array }
  | { readonly of: 'failure'; readonly error: PackedError };
