import { type DeviceEvidence, parseGpuBundle } from '../../../src/attestation/gpu/evidence.js';
import type { GpuQuestion } from '../../../src/attestation/gpu/options.js';
import type { GpuRoots } from '../../../src/attestation/roots/nvidia-roots.js';
import { developmentReferenceChain } from '../../../src/simulator/gpu/gpu-pki.js';
import { ocspRequest } from '../../../src/lib/x509/ocsp-request.js';
import { clock, SEED } from '../development-kms.js';
import { hex } from '../vectors.js';
import { CHALLENGE, gpuQuestionsOf, testGpus } from './gpu-machine.js';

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
