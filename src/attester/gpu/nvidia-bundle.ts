import type { GpuEvidence } from '../../attestation/evidence/gpu-source.ts';
import { hex } from '../../lib/encoding/hex.ts';

/** One GPU's answer to a nonce. */
export interface GpuAnswer {
  /** NVIDIA's name of its architecture, such as `HOPPER`. */
  readonly arch: string;
  readonly report: Uint8Array;
  /** PEM. */
  readonly certificates: Uint8Array;
}

/** Writes a bundle as `nvattest` does (notes/gpu-evidence.md section 1.2). */
export function encodeBundle(nonce: Uint8Array, answers: readonly GpuAnswer[]): Uint8Array {
  const entries = answers.map(({ arch, report, certificates }) => ({
    arch,
    nonce: hex(nonce),
    evidence: Buffer.from(report).toString('base64'),
    certificate: Buffer.from(certificates).toString('base64'),
  }));
  return Buffer.from(JSON.stringify(entries));
}

export function nvidiaEvidence(bundle: Uint8Array): GpuEvidence {
  return { vendor: 'nvidia', format: 'nvidia-nvattest-collect-evidence-json-v1', evidence: bundle };
}
