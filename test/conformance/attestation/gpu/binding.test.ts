import { expect, test } from 'vitest';
import { gpuBindingReportData, gpuNonce } from '../../../../src/attestation/gpu/binding.ts';
import { hex } from '../../../../src/lib/encoding/hex.ts';
import { gpuVector } from '../../../support/attestation/gpu-vectors.ts';
import { unhex } from '../../../support/vectors.ts';

const vector = JSON.parse(Buffer.from(gpuVector('generated/binding.json')).toString()) as Record<string, string>;
const challenge = unhex(vector['challenge'] ?? '');
const keyHash = unhex(vector['keyHash'] ?? '');
const bundle = gpuVector(vector['evidenceFile'] ?? '');

test('nonce and report data are those of the specification', () => {
  expect(hex(gpuNonce(challenge, keyHash))).toBe(vector['gpuNonce']);
  expect(hex(gpuBindingReportData(challenge, keyHash, [bundle]))).toBe(vector['reportData']);
});
