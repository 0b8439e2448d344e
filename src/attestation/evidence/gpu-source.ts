import type { EvidenceOptions } from './evidence-source.ts';

/** Evidence of the GPUs of one vendor (notes/guest-api-v1.md section 8). */
export interface GpuEvidence {
  readonly vendor: string;
  readonly format: string;
  /** Exactly as the vendor's tool writes it: verifiers hash it. */
  readonly evidence: Uint8Array;
}

/** The load of one GPU. A figure that could not be read is missing, and `errors` says why. */
export interface GpuReading {
  readonly index: number;
  readonly uuid: string;
  readonly pciBusId: string;
  /** The card's serial number; missing or "" if it is not known. */
  readonly pciDsn?: string;
  /** Percent. */
  readonly utilizationGpu?: number;
  readonly utilizationMemory?: number;
  readonly memoryTotalBytes?: number;
  readonly memoryUsedBytes?: number;
  readonly memoryFreeBytes?: number;
  readonly temperatureC?: number;
  readonly powerUsageMw?: number;
  readonly errors: readonly string[];
}

/** The driver's readings of the GPUs. They are not signed. */
export interface GpuFigures {
  readonly gpus: readonly GpuReading[];
  /** The confidential GPUs accept work. */
  readonly ccReady?: boolean;
  /** Confidential mode is on. */
  readonly ccEnabled?: boolean;
}

/** Port: the GPUs of this machine. */
export interface GpuSource {
  /**
   * Evidence made for this call. Switches between GPUs have a bundle of their own.
   * @throws EvidenceSourceError NOT_THIS_PLATFORM on a machine without GPUs that sign; else as an EvidenceSource
   */
  collect(nonce: Uint8Array, options?: EvidenceOptions): Promise<readonly GpuEvidence[]>;
  /** The record of their attestation at boot, to the byte; null without one. Never fails. */
  bootRecord(): Promise<GpuEvidence | null>;
  /**
   * Their load now; null on a machine without GPUs. With a hung driver it may never settle.
   * @throws EvidenceSourceError
   */
  figures(): Promise<GpuFigures | null>;
}
