import type { EvidenceOptions } from '../attestation/evidence/evidence-source.ts';
import type { GpuEvidence, GpuSource } from '../attestation/evidence/gpu-source.ts';
import { gpuBindingReportData, gpuNonce } from '../attestation/gpu/binding.ts';
import { invalidArgument } from '../lib/errors/service-error.ts';

/** Length of a nonce, of a verifier's challenge, and of the hash of a session key. */
const LENGTH = 32;

/** Empty on a machine without a GPU. */
export async function boottimeGpuEvidence(gpus: GpuSource): Promise<GpuEvidence[]> {
  const record = await gpus.bootRecord();
  return record === null ? [] : [record];
}

/**
 * Evidence of the GPUs over the caller's nonce. Only the GPUs vouch for it.
 * @throws ServiceError INVALID_ARGUMENT unless `nonce` is 32 bytes; else as `GpuSource.collect`
 */
export async function attestGpu(
  gpus: GpuSource,
  nonce: Uint8Array,
  options: EvidenceOptions,
): Promise<readonly GpuEvidence[]> {
  check32Bytes('nonce', nonce);
  return gpus.collect(nonce, options);
}

export interface BoundGpus {
  readonly evidence: readonly GpuEvidence[];
  /** 64 bytes; a quote over them vouches for the evidence. */
  readonly reportData: Uint8Array;
}

/**
 * Asks the GPUs for a verifier, and binds their answer (notes/gpu-evidence.md section 6.2). It takes no evidence from
 * anybody: a quote over the result says that this very machine collected it.
 * @param challenge 32 random bytes of the verifier
 * @param sessionKeyHash SHA-256 of the session key's SPKI, or undefined
 * @throws as `GpuSource.collect`
 */
export async function bindGpus(
  gpus: GpuSource,
  challenge: Uint8Array,
  sessionKeyHash: Uint8Array | undefined,
  options: EvidenceOptions,
): Promise<BoundGpus> {
  const evidence = await gpus.collect(gpuNonce(challenge, sessionKeyHash), options);
  const bundles = evidence.map((bundle) => bundle.evidence);
  return { evidence, reportData: gpuBindingReportData(challenge, sessionKeyHash, bundles) };
}

/** @throws ServiceError INVALID_ARGUMENT naming the field */
export function check32Bytes(field: string, bytes: Uint8Array): void {
  if (bytes.length !== LENGTH) throw invalidArgument(`${field} must be ${LENGTH} bytes, but has ${bytes.length}`);
}
