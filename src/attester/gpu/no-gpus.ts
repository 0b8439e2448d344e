import type { GpuSource } from '../../attestation/evidence/gpu-source.ts';
import { EvidenceSourceError } from '../../lib/errors/evidence-source-error.ts';

/** The source of a machine without GPUs. */
export function noGpus(reason: string): GpuSource {
  return {
    collect: () => Promise.reject(noGpuEvidence(reason)),
    bootRecord: async () => null,
    figures: async () => null,
  };
}

/** Upstream's SDKs look for the first words. */
export function noGpuEvidence(reason: string): EvidenceSourceError {
  return new EvidenceSourceError('NOT_THIS_PLATFORM', `GPU attestation is not available: ${reason}`);
}
