import { testBundledGpuVerifier } from '../../support/attestation/gpu-bundle-tests.ts';
import { sampleGpu } from '../../support/attestation/sample-gpu.ts';

testBundledGpuVerifier(sampleGpu);
