import { generateKeyPairSync, type KeyObject, randomBytes, sign } from 'node:crypto';
import { describe, expect, test } from 'vitest';
import { type EcdsaSignature, P256PublicKey } from '../../../src/lib/crypto/p256-public-key.ts';

const ORDER = Buffer.from('ffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551', 'hex');
const FIELD = Buffer.from('ffffffff00000001000000000000000000000000ffffffffffffffffffffffff', 'hex');
const message = Buffer.from('what was signed');

const coordinatesOf = (key: KeyObject): Uint8Array =>
  new Uint8Array(key.export({ format: 'der', type: 'spki' }).subarray(27));
const raw = (bytes: Uint8Array): EcdsaSignature => ({ bytes, encoding: 'ieee-p1363' });
const der = (bytes: Uint8Array): EcdsaSignature => ({ bytes, encoding: 'der' });

const pair = generateKeyPairSync('ec', { namedCurve: 'P-256' });
const publicKey = P256PublicKey.from(coordinatesOf(pair.publicKey));
const signed = (encoding: 'der' | 'ieee-p1363', hash = 'sha256'): Uint8Array =>
  new Uint8Array(sign(hash, message, { key: pair.privateKey, dsaEncoding: encoding }));

/** (r, n - s), which is as valid as (r, s). */
function otherForm(rs: Uint8Array): Uint8Array {
  const s = (BigInt(`0x${ORDER.toString('hex')}`) - BigInt(`0x${Buffer.from(rs.subarray(32)).toString('hex')}`))
    .toString(16)
    .padStart(64, '0');
  return Buffer.concat([rs.subarray(0, 32), Buffer.from(s, 'hex')]);
}

const rs = signed('ieee-p1363');
const sequence = signed('der');
const half = (r: Uint8Array, s: Uint8Array): EcdsaSignature => raw(Buffer.concat([r, s]));
const ZERO = Buffer.alloc(32);

const CASES: readonly (readonly [name: string, signature: EcdsaSignature, good: boolean])[] = [
  ['r‖s', raw(rs), true],
  ['DER', der(sequence), true],
  ['the second form of s', raw(otherForm(rs)), true],
  ['r‖s said to be DER', der(rs), false],
  ['DER said to be r‖s', raw(sequence), false],
  ['r of zero', half(ZERO, rs.subarray(32)), false],
  ['s of zero', half(rs.subarray(0, 32), ZERO), false],
  ['nothing but zeros', raw(Buffer.alloc(64)), false],
  ['r of the order', half(ORDER, rs.subarray(32)), false],
  ['s of the order', half(rs.subarray(0, 32), ORDER), false],
  ['nothing but ones', raw(Buffer.alloc(64, 0xff)), false],
  ['no bytes', raw(new Uint8Array()), false],
  ['no DER', der(new Uint8Array()), false],
  ['63 bytes', raw(rs.subarray(1)), false],
  ['65 bytes', raw(Buffer.concat([ZERO.subarray(0, 1), rs])), false],
  ['a byte behind the DER', der(Buffer.concat([sequence, ZERO.subarray(0, 1)])), false],
  ['a byte missing of the DER', der(sequence.subarray(0, -1)), false],
  [
    'a longer form of the length',
    der(Buffer.concat([sequence.subarray(0, 1), Uint8Array.of(0x81), sequence.subarray(1)])),
    false,
  ],
  ['more DER than a signature can have', der(Buffer.concat([sequence, Buffer.alloc(4096)])), false],
];

describe('a P-256 key is right', () => {
  test.each(CASES)('about %s', (_, signature, good) => {
    expect(publicKey?.verify('sha256', message, signature)).toBe(good);
    expect(publicKey?.verify('sha256', Buffer.from('something else'), signature)).toBe(false);
  });

  test('about SHA-384, of which the curve takes 256 bits', () => {
    for (const encoding of ['der', 'ieee-p1363'] as const) {
      const signature = { bytes: signed(encoding, 'sha384'), encoding };
      expect(publicKey?.verify('sha384', message, signature)).toBe(true);
      expect(publicKey?.verify('sha256', message, signature)).toBe(false);
    }
  });

  test('about signatures with any one bit flipped', () => {
    for (const [bytes, encoding] of [
      [rs, 'ieee-p1363'],
      [sequence, 'der'],
    ] as const) {
      for (let bit = 0; bit < bytes.length * 8; bit++) {
        const flipped = Uint8Array.from(bytes);
        flipped[bit >> 3] = (flipped[bit >> 3] ?? 0) ^ (1 << (bit & 7));
        const answer = publicKey?.verify('sha256', message, { bytes: flipped, encoding });
        expect(answer, `bit ${bit} of ${encoding}`).toBe(false);
      }
    }
  });

  test('about other keys, and signatures that begin with zeros', () => {
    for (let i = 0; i < 300; i++) {
      const other = generateKeyPairSync('ec', { namedCurve: 'P-256' });
      const otherKey = P256PublicKey.from(coordinatesOf(other.publicKey));
      const given = randomBytes(i);
      for (const encoding of ['der', 'ieee-p1363'] as const) {
        const signature = {
          bytes: new Uint8Array(sign('sha256', given, { key: other.privateKey, dsaEncoding: encoding })),
          encoding,
        };
        expect(otherKey?.verify('sha256', given, signature)).toBe(true);
        expect(publicKey?.verify('sha256', given, signature)).toBe(false);
      }
    }
  });

  test('about points that are none', () => {
    const good = coordinatesOf(pair.publicKey);
    const x = good.subarray(0, 32);
    const points = [
      new Uint8Array(64),
      Buffer.alloc(64, 0xff),
      Buffer.concat([x, x]),
      Buffer.concat([FIELD, good.subarray(32)]),
      Buffer.concat([x, FIELD]),
      good.subarray(1),
      Buffer.concat([good, ZERO]),
    ];
    for (let change = 1; change < 256; change++) {
      const off = Uint8Array.from(good);
      off[63] = (off[63] ?? 0) ^ change;
      points.push(off);
    }
    for (const point of points) expect(P256PublicKey.from(point)).toBeNull();
  });
});
