import { testBundledGpuVerifier } from '../../../support/attestation/gpu-bundle-tests.ts';
import { h100 } from '../../../support/attestation/gpu-vectors.ts';

testBundledGpuVerifier(h100);
