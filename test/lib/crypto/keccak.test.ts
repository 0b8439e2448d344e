import { execFileSync } from 'node:child_process';
import { keccak_256 } from '@noble/hashes/sha3.js';
import { expect, it } from 'vitest';
import { keccak256 } from '../../../src/lib/crypto/keccak.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';

const OF_NOTHING = 'c5d2460186f7233c927e7db2dcc703c0e500b653ca82273b7bfad8045d85a470';

it('gives Keccak-256 around the block size', () => {
  expect(hex(keccak256(new Uint8Array()))).toBe(OF_NOTHING);
  for (const length of [1, 135, 136, 137, 1000]) {
    const message = Uint8Array.from({ length: length + 3 }, (_, at) => at).subarray(3);
    expect(hex(keccak256(message))).toBe(hex(keccak_256(message)));
  }
});

it('gives the same where OpenSSL lacks it', () => {
  const program = `Object.assign(require('node:crypto'), { getHashes: () => ['sha3-256'], hash: null });
    require('node:module').syncBuiltinESMExports();
    import(process.argv[1]).then(({ keccak256 }) => process.stdout.write(keccak256(new Uint8Array())));`;
  const compiled = new URL('../../../dist/src/lib/crypto/keccak.js', import.meta.url).href;
  expect(hex(execFileSync(process.execPath, ['-e', program, compiled]))).toBe(OF_NOTHING);
});
