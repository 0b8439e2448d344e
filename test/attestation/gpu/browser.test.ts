import { testBundledGpuVerifier } from '../../support/attestation/gpu-bundle-tests.js';
import { sampleGpu } from '../../support/attestation/sample-gpu.js';

testBundledGpuVerifier(sampleGpu);
