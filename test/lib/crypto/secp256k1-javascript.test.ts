import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { privateSecp256k1 } from '../../../src/lib/crypto/secp256k1-choice.ts';
import { JAVASCRIPT_SECP256K1, type Secp256k1 } from '../../../src/lib/crypto/secp256k1-javascript.ts';
import { hex } from '../../support/bytes.ts';

const ORDER = 0xfffffffffffffffffffffffffffffffebaaedce6af48a03bbfd25e8cd0364141n;
const FIELD = 2n ** 256n - 2n ** 32n - 977n;
/** Random bytes never reach the limits, where implementations differ. */
const EDGES = [0n, 1n, 2n, ORDER / 2n, ORDER / 2n + 1n, ORDER - 1n, ORDER, ORDER + 1n, FIELD - ORDER, FIELD];

const SEEDED = { seed: 256, numRuns: 60 };

const binding = privateSecp256k1();
const number = fc.oneof(
  fc.uint8Array({ minLength: 32, maxLength: 32 }),
  fc.constantFrom(...EDGES, 2n ** 256n - 1n).map((value) => hex(value.toString(16).padStart(64, '0'))),
);
const scalar = number.filter((key) => binding.privateKeyVerify(key));
const joined = (...parts: Uint8Array[]): Uint8Array => Uint8Array.from(Buffer.concat(parts));

function expectSame(use: (curve: Secp256k1) => unknown): void {
  const [ours, theirs] = [JAVASCRIPT_SECP256K1, binding].map((curve) => {
    try {
      return use(curve);
    } catch {
      return 'throws';
    }
  });
  expect(ours).toEqual(theirs);
}

it('is compared with the binding, and not with itself', () => {
  expect(binding).not.toBe(JAVASCRIPT_SECP256K1);
});

it('takes the same private keys, and gives the same public keys', async () => {
  await fc.assert(
    fc.property(number, fc.boolean(), (key, compressed) => {
      expectSame((curve) => curve.privateKeyVerify(key));
      expectSame((curve) => curve.publicKeyCreate(key, compressed));
    }),
    SEEDED,
  );
});

it('makes the same signatures, also over a digest that is not below the order', async () => {
  await fc.assert(
    fc.property(scalar, number, (key, digest) => {
      expect(JAVASCRIPT_SECP256K1.ecdsaSign(digest, key)).toEqual(binding.ecdsaSign(digest, key));
    }),
    { ...SEEDED, examples: [[hex('01'.repeat(32)), hex('ff'.repeat(32))]] },
  );
});

it('takes the same public keys', async () => {
  await fc.assert(
    fc.property(fc.constantFrom(2, 3), number, number, (tag, x, y) => {
      expectSame((curve) => curve.publicKeyVerify(joined(Uint8Array.of(tag), x)));
      expectSame((curve) => curve.publicKeyVerify(joined(Uint8Array.of(4), x, y)));
    }),
    SEEDED,
  );
});

it('accepts and recovers a genuine signature, and refuses its twin with a high s', async () => {
  await fc.assert(
    fc.property(scalar, number, fc.boolean(), (key, digest, compressed) => {
      const { signature, recid } = binding.ecdsaSign(digest, key);
      const publicKey = binding.publicKeyCreate(key, compressed);
      expect(JAVASCRIPT_SECP256K1.ecdsaVerify(signature, digest, publicKey)).toBe(true);
      expect(JAVASCRIPT_SECP256K1.ecdsaRecover(signature, recid, digest, compressed)).toEqual(publicKey);
      const highS = ORDER - BigInt(`0x${Buffer.from(signature.subarray(32)).toString('hex')}`);
      const twin = joined(signature.subarray(0, 32), hex(highS.toString(16)));
      expectSame((curve) => curve.ecdsaVerify(twin, digest, publicKey));
      expectSame((curve) => curve.ecdsaRecover(twin, recid ^ 1, digest, compressed));
    }),
    { ...SEEDED, numRuns: 30 },
  );
});

it('treats any other bytes as the binding does', async () => {
  // secp256k1.ts refuses a zero r or s before it asks for a verification.
  const notZero = number.filter((bytes) => bytes.some(Boolean));
  await fc.assert(
    fc.property(notZero, notZero, number, scalar, (r, s, digest, key) => {
      expectSame((curve) => curve.ecdsaVerify(joined(r, s), digest, binding.publicKeyCreate(key, true)));
    }),
    SEEDED,
  );
  await fc.assert(
    fc.property(number, number, fc.nat(3), number, (r, s, recid, digest) => {
      expectSame((curve) => curve.ecdsaRecover(joined(r, s), recid, digest, true));
    }),
    { ...SEEDED, numRuns: 200 },
  );
});
