import { type DeviceEvidence, parseGpuBundle } from '../../../src/attestation/gpu/evidence.ts';
import type { GpuQuestion } from '../../../src/attestation/gpu/options.ts';
import type { GpuRoots } from '../../../src/attestation/roots/nvidia-roots.ts';
import { developmentReferenceChain } from '../../../src/simulator/gpu/gpu-pki.ts';
import { ocspRequest } from '../../../src/lib/x509/ocsp-request.ts';
import { clock, SEED } from '../development-kms.ts';
import { hex } from '../vectors.ts';
import { CHALLENGE, gpuQuestionsOf, testGpus } from './gpu-machine.ts';

/** One GPU with what its vendor publishes, except OCSP answers about the signers of reference measurements. */
export interface SampleGpu {
  readonly evidence: DeviceEvidence;
  /** The evidence as `AttestGpu` returns it. */
  readonly bundle: string;
  readonly nonce: Uint8Array;
  /** Unix seconds at which the answers are valid. */
  readonly at: number;
  readonly roots: GpuRoots;
  readonly answer: (question: GpuQuestion) => Uint8Array | null;
}

const gpus = testGpus(1);
const bundle = gpus.collect(CHALLENGE);
const [evidence] = parseGpuBundle(bundle);
if (evidence === undefined) throw new Error('no GPU');
const aboutSigners = new Set(developmentReferenceChain(SEED).issued.map((issued) => hex(ocspRequest(issued))));
const published = (await gpuQuestionsOf(gpus)).filter(
  ([{ request }]) => request === null || !aboutSigners.has(hex(request)),
);

export const sampleGpu: SampleGpu = {
  evidence,
  bundle: Buffer.from(bundle).toString(),
  nonce: CHALLENGE,
  at: clock(),
  roots: gpus.roots,
  answer: ({ key }) => published.find(([question]) => question.key === key)?.[1] ?? null,
};
