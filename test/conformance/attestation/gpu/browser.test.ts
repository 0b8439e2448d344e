import { testBundledGpuVerifier } from '../../../support/attestation/gpu-bundle-tests.js';
import { h100 } from '../../../support/attestation/gpu-vectors.js';

testBundledGpuVerifier(h100);
