import type { EvidenceOptions } from './evidence-source.js';

/** Evidence of the GPUs of one vendor (spec/guest-api-v1.md section 8). */
export interface GpuEvidence {
  readonly vendor: string;
  readonly format: string;
  /** Exactly as the vendor's tool writes it: verifiers hash it. */
  readonly evidence: Uint8Array;
}

/** Port: has the GPUs of this machine sign 32 bytes. */
export interface GpuSource {
  /**
   * Evidence made for this call. Switches between GPUs have a bundle of their own.
   * @throws EvidenceSourceError NOT_THIS_PLATFORM on a machine without GPUs that sign; else as an EvidenceSource
   */
  collect(nonce: Uint8Array, options?: EvidenceOptions): Promise<readonly GpuEvidence[]>;
  /** The record of their attestation at boot, to the byte; empty without one. Never fails. */
  bootRecord(): Promise<Uint8Array>;
}
