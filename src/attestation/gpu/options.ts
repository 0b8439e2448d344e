import type { CollateralError } from '../../lib/errors/collateral-error.ts';
import type { GpuRoots } from '../roots/nvidia-roots.ts';
import type { DeviceClaims } from './claims.ts';

// What callers of the library see. Nothing here may need the types of Node.

/** Something that NVIDIA publishes and a verdict needs. Whoever looks it up needs to know nothing about GPUs. */
export interface GpuQuestion {
  /** `reference`: a file of reference measurements; `status`: an OCSP answer about a certificate. */
  readonly kind: 'reference' | 'status';
  /** Names the answer among all others: the id of the file, or SHA-256 of the request, hex. */
  readonly key: string;
  /** OCSPRequest, DER, to be sent; null for reference measurements. */
  readonly request: Uint8Array | null;
  /** The certificate in question and its issuers up to the root, DER; empty for reference measurements. */
  readonly chain: readonly Uint8Array[];
  /**
   * Verifies an answer, so that none is kept that would be refused.
   * @param now unix seconds
   * @throws VerificationError
   */
  verify(answer: Uint8Array, now: number): AnswerValidity;
  /**
   * The first unix second at which an answer claims to be valid. Reference measurements have no such date.
   * @throws VerificationError for an answer that cannot be read
   */
  validFrom?(answer: Uint8Array): number;
}

/** Unix seconds. */
export interface AnswerValidity {
  /** null for reference measurements, which do not say it. */
  readonly issuedAt: number | null;
  readonly endsAt: number;
}

/** Port: what NVIDIA publishes. */
export interface GpuAnswers {
  /**
   * The answer to a question: a file of reference measurements, or an OCSPResponse.
   * @throws CollateralError
   */
  lookUp(question: GpuQuestion): Promise<Uint8Array>;
}

export interface GpuOptions {
  /** Unix seconds. */
  readonly now: number;
  /** What every device must have signed, 32 bytes. */
  readonly nonce: Uint8Array;
  readonly roots: GpuRoots;
  /** Further trust anchors, DER. Under them, evidence need not come from hardware of NVIDIA. */
  readonly extraRoots?: readonly Uint8Array[];
  /** Number of GPUs there must be, switches not counted; null for any. */
  readonly expectedGpus?: number | null;
  /** Accepts zeros behind the signature of a report, which some drivers leave there. */
  readonly allowTrailingZeros?: boolean;
  /** Indices of reference measurements that may differ. */
  readonly toleratedMeasurements?: readonly number[];
  /** Accepts reference measurements whose signer is suspended, which NVIDIA still publishes for some firmware. */
  readonly allowSignersOnHold?: boolean;
  /** Any object: signatures verified with it are not verified again as long as it lives. */
  readonly memory?: object;
}

export interface GpuVerdict {
  /**
   * True when every device is genuine and signed the nonce, runs firmware that NVIDIA published, and no key is revoked,
   * but for what the caller tolerates.
   */
  readonly verified: boolean;
  readonly devices: readonly DeviceClaims[];
  /** What has to be known before everything is verified; each of them once. */
  readonly missing: readonly GpuQuestion[];
}

export interface LookedUpVerdict extends GpuVerdict {
  /** Why something is missing. */
  readonly failures: readonly CollateralError[];
}
