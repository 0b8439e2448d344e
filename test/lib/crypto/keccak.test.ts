import * as crypto from 'node:crypto';
import { keccak_256 } from '@noble/hashes/sha3.js';
import { expect, it, vi } from 'vitest';
import { hex } from '../../../src/lib/encoding/hex.js';

it.each([
  ['has it', crypto],
  ['lacks it', { getHashes: () => ['sha3-256'], hash: null }],
])('gives Keccak-256 around the block size where OpenSSL %s', async (_, nodeCrypto) => {
  vi.resetModules();
  vi.doMock('node:crypto', () => nodeCrypto);
  const { keccak256 } = await import('../../../src/lib/crypto/keccak.js');
  expect(hex(keccak256(new Uint8Array()))).toBe('c5d2460186f7233c927e7db2dcc703c0e500b653ca82273b7bfad8045d85a470');
  for (const length of [1, 135, 136, 137, 1000]) {
    const message = Uint8Array.from({ length: length + 3 }, (_byte, at) => at).subarray(3);
    expect(hex(keccak256(message))).toBe(hex(keccak_256(message)));
  }
});
