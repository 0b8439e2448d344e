import { createHash } from 'node:crypto';
import { expect, test } from 'vitest';
import { gpuBindingReportData, gpuNonce } from '../../../src/attestation/gpu/binding.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';

const challenge = Uint8Array.from({ length: 32 }, (_, i) => i);
const keyHash = challenge.map((byte) => byte + 32);

test('the nonce is that of the specification', () => {
  expect(hex(gpuNonce(challenge, keyHash))).toBe('e5f1b4ca2537f590d66049d5732a0e5a2100ceabe569c3ed5b313025fb9cef67');
});

test('without a session key its hash is zeros', () => {
  expect(gpuNonce(challenge)).toEqual(gpuNonce(challenge, new Uint8Array(32)));
  expect(gpuNonce(challenge)).not.toEqual(gpuNonce(challenge, keyHash));
});

test('each bundle is hashed for itself, so that none can pass a byte on to the next', () => {
  const bundles = [Buffer.from('ab'), Buffer.from('c')];
  const hashes = bundles.map((each) => createHash('sha256').update(each).digest());
  const content = [Buffer.from('dstack-gpu-bind-v1\0'), challenge, keyHash, ...hashes];
  const expected = createHash('sha256').update(Buffer.concat(content)).digest('hex');
  expect(hex(gpuBindingReportData(challenge, keyHash, bundles))).toBe(expected + '00'.repeat(32));
});

test.each([0, 31, 33])('refuses %i bytes', (length) => {
  expect(() => gpuNonce(new Uint8Array(length))).toThrow(TypeError);
  expect(() => gpuBindingReportData(challenge, new Uint8Array(length), [])).toThrow(TypeError);
});
