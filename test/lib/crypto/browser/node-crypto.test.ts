import * as node from 'node:crypto';
import { describe, expect, test } from 'vitest';
import * as browser from '../../../../src/lib/crypto/browser/node-crypto.ts';
import { integer, sequence, tlv } from '../../../../src/lib/encoding/der-write.ts';

// Node's own module and the one for browsers get the same keys and signatures, good and bad, and must agree on each.

const MESSAGE = Buffer.from('evidence');
const { RSA_PKCS1_PSS_PADDING: PSS, RSA_NO_PADDING: RAW } = node.constants;

/** Both verdicts, of which the first is right. */
const both = (
  keys: readonly [node.KeyObject, browser.KeyObject],
  hash: 'sha256' | 'sha384',
  form: { readonly dsaEncoding?: 'der' | 'ieee-p1363'; readonly padding?: number; readonly saltLength?: number },
  signature: Uint8Array,
  message: Uint8Array = MESSAGE,
): readonly [boolean, boolean] => [
  node.verify(hash, message, { key: keys[0], ...form }, signature),
  browser.verify(hash, message, { key: keys[1], ...form }, signature),
];

describe.each([
  {
    name: 'P-256',
    namedCurve: 'prime256v1',
    size: 32,
    order: 'ffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551',
  },
  {
    name: 'P-384',
    namedCurve: 'secp384r1',
    size: 48,
    order: 'ffffffffffffffffffffffffffffffffffffffffffffffffc7634d81f4372ddf581a0db248b0a77aecec196accc52973',
  },
])('ECDSA on $name', ({ namedCurve, size, order }) => {
  const { publicKey, privateKey } = node.generateKeyPairSync('ec', { namedCurve });
  const spki = publicKey.export({ format: 'der', type: 'spki' });
  const jwk = publicKey.export({ format: 'jwk' }) as Record<string, string>;
  const imported = browser.createPublicKey(
    size === 32 ? { format: 'jwk', key: jwk } : { format: 'der', type: 'spki', key: spki },
  );
  const keys = [publicKey, imported] as const;
  const n = BigInt(`0x${order}`);
  const bytes = (value: bigint): Buffer => Buffer.from(value.toString(16).padStart(2 * size, '0'), 'hex');
  const valid = node.sign('sha384', MESSAGE, { key: privateKey, dsaEncoding: 'ieee-p1363' });
  const [r, s] = [valid.subarray(0, size), valid.subarray(size)];
  const opposite = bytes(n - BigInt(`0x${s.toString('hex')}`));

  test.each<[string, Uint8Array, boolean]>([
    ['valid', valid, true],
    ['s replaced by n - s, of which one is high', Buffer.concat([r, opposite]), true],
    ['r changed', Buffer.concat([bytes(BigInt(`0x${r.toString('hex')}`) ^ 1n), s]), false],
    ['r is 0', Buffer.concat([bytes(0n), s]), false],
    ['s is 0', Buffer.concat([r, bytes(0n)]), false],
    ['s is n', Buffer.concat([r, bytes(n)]), false],
    ['r is n', Buffer.concat([bytes(n), s]), false],
    ['all ones', Buffer.alloc(2 * size, 0xff), false],
    ['one octet short', valid.subarray(1), false],
    ['one octet more', Buffer.concat([valid, Buffer.alloc(1)]), false],
    ['empty', Buffer.alloc(0), false],
  ])('r‖s, %s', (_, signature, expected) => {
    expect(both(keys, 'sha384', { dsaEncoding: 'ieee-p1363' }, signature)).toEqual([expected, expected]);
  });

  const der = sequence(integer(r), integer(s));
  const padded = (value: Uint8Array): Uint8Array => tlv(2, Uint8Array.of(0, 0), value);
  test.each<[string, Uint8Array, boolean]>([
    ['valid', der, true],
    ['n - s', sequence(integer(r), integer(opposite)), true],
    ['an INTEGER with octets too many', sequence(padded(r), integer(s)), false],
    ['a third INTEGER', sequence(integer(r), integer(s), integer(1)), false],
    ['an octet after it', Buffer.concat([der, Buffer.alloc(1)]), false],
    ['a length in long form', Buffer.concat([Uint8Array.of(0x30, 0x81, der.length - 2), der.subarray(2)]), false],
    ['an indefinite length', Buffer.concat([Uint8Array.of(0x30, 0x80), der.subarray(2), Buffer.alloc(2)]), false],
    ['only r', sequence(integer(r)), false],
    ['s is 0', sequence(integer(r), integer(0)), false],
    ['s is negative', sequence(integer(r), tlv(2, Uint8Array.of(0xff), s)), false],
    ['s is an OCTET STRING', sequence(integer(r), tlv(4, s)), false],
    ['r‖s instead', valid, false],
    ['empty', Buffer.alloc(0), false],
  ])('DER, %s', (_, signature, expected) => {
    expect(both(keys, 'sha384', { dsaEncoding: 'der' }, signature)).toEqual([expected, expected]);
  });

  test('with SHA-256', () => {
    const signature = node.sign('sha256', MESSAGE, privateKey);
    expect(both(keys, 'sha256', { dsaEncoding: 'der' }, signature)).toEqual([true, true]);
    expect(both(keys, 'sha384', { dsaEncoding: 'der' }, signature)).toEqual([false, false]);
  });

  test('a point beside the curve, or with a coordinate above the field, is no key', () => {
    const beside = Buffer.from(spki);
    beside[beside.length - 1] = (beside.at(-1) ?? 0) ^ 1;
    const large = Buffer.concat([spki.subarray(0, -2 * size), Buffer.alloc(2 * size, 0xff)]);
    for (const key of [beside, large]) {
      const point = {
        kty: 'EC',
        crv: 'P-256',
        x: key.subarray(-64, -32).toString('base64url'),
        y: key.subarray(-32).toString('base64url'),
      };
      expect(() => node.createPublicKey({ key, format: 'der', type: 'spki' })).toThrow();
      expect(() =>
        browser.createPublicKey(size === 32 ? { format: 'jwk', key: point } : { format: 'der', type: 'spki', key }),
      ).toThrow();
    }
  });
});

/** A key with a modulus of exactly `bits`: OpenSSL itself makes only even sizes. */
function rsaKey(bits: number): node.KeyObject {
  const e = 65_537n;
  for (;;) {
    const [p, q] = [bits >> 1, bits - (bits >> 1)].map((size) => node.generatePrimeSync(size, { bigint: true }));
    if (p === undefined || q === undefined || (p * q).toString(2).length !== bits) continue;
    const d = inverse(e, (p - 1n) * (q - 1n));
    const parts = { n: p * q, e, d, p, q, dp: d % (p - 1n), dq: d % (q - 1n), qi: inverse(q, p) };
    const texts = Object.entries(parts).map(([name, value]) => [name, base64url(value)] as const);
    return node.createPrivateKey({ format: 'jwk', key: { kty: 'RSA', ...Object.fromEntries(texts) } });
  }
}

function inverse(value: bigint, modulus: bigint): bigint {
  let [a, b, x, y] = [value % modulus, modulus, 1n, 0n];
  while (b > 0n) [a, b, x, y] = [b, a % b, y, x - (a / b) * y];
  return ((x % modulus) + modulus) % modulus;
}

function base64url(value: bigint): string {
  const digits = value.toString(16);
  return Buffer.from(digits.padStart(digits.length + (digits.length % 2), '0'), 'hex').toString('base64url');
}

// With 2049 bits the encoded message of PSS is an octet shorter than the modulus.
describe.each([2048, 2049])('RSA of %i bits', (modulusLength) => {
  const privateKey = rsaKey(modulusLength);
  const publicKey = node.createPublicKey(privateKey);
  const imported = browser.createPublicKey({
    format: 'jwk',
    key: publicKey.export({ format: 'jwk' }) as Record<string, string>,
  });
  const keys = [publicKey, imported] as const;
  const size = Math.ceil(modulusLength / 8);
  const raw = (encoded: Uint8Array): Buffer => node.privateEncrypt({ key: privateKey, padding: RAW }, encoded);
  const digest = node.createHash('sha384').update(MESSAGE).digest();
  const info = Buffer.from('3041300d060960864801650304020205000430', 'hex');
  const encoded = (end: Buffer, { type = 1, fill = 0xff, length = size - end.length - 3 } = {}): Buffer =>
    Buffer.concat([
      Buffer.of(0, type),
      Buffer.alloc(length, fill),
      Buffer.of(0),
      end,
      Buffer.alloc(size - end.length - 3 - length),
    ]);
  const full = Buffer.concat([info, digest]);

  test('has the same properties', () => {
    expect(imported.asymmetricKeyDetails).toEqual(publicKey.asymmetricKeyDetails);
  });

  test.each<[string, Uint8Array, boolean]>([
    ['valid', node.sign('sha384', MESSAGE, privateKey), true],
    ['valid, encoded here', raw(encoded(full)), true],
    [
      'no NULL in DigestInfo',
      raw(
        encoded(
          Buffer.concat([Buffer.from('303f300b0609608648016503040202', 'hex'), Buffer.from('0430', 'hex'), digest]),
        ),
      ),
      false,
    ],
    ['little padding and octets after the hash', raw(encoded(full, { length: 8 })), false],
    ['zeros as padding', raw(encoded(full, { fill: 0 })), false],
    ['block type 2', raw(encoded(full, { type: 2 })), false],
    ['only the hash', raw(encoded(digest)), false],
    ['of another hash', node.sign('sha256', MESSAGE, privateKey), false],
    ['one octet more', Buffer.concat([Buffer.alloc(1), node.sign('sha384', MESSAGE, privateKey)]), false],
    ['all ones', Buffer.alloc(size, 0xff), false],
    ['empty', Buffer.alloc(0), false],
  ])('PKCS #1 v1.5, %s', (_, signature, expected) => {
    expect(both(keys, 'sha384', {}, signature)).toEqual([expected, expected]);
  });

  const pss = (saltLength: number, hash = 'sha384'): Buffer =>
    node.sign(hash, MESSAGE, { key: privateKey, padding: PSS, saltLength });
  test.each<[string, Uint8Array, boolean]>([
    ['valid', pss(48), true],
    ['47 octets of salt', pss(47), false],
    ['49 octets of salt', pss(49), false],
    ['no salt', pss(0), false],
    ['of another hash', pss(48, 'sha256'), false],
    ['of the other scheme', node.sign('sha384', MESSAGE, privateKey), false],
    ['a bit changed', pss(48).map((byte, i) => (i === 100 ? byte ^ 1 : byte)), false],
    ['all ones', Buffer.alloc(size, 0xff), false],
    ['empty', Buffer.alloc(0), false],
  ])('PSS, %s', (_, signature, expected) => {
    expect(both(keys, 'sha384', { padding: PSS, saltLength: 48 }, signature)).toEqual([expected, expected]);
  });

  test('PSS, a valid encoding with the bit above it set', () => {
    const numberOf = (bytes: Buffer): bigint => BigInt(`0x${bytes.toString('hex')}`);
    const modulus = numberOf(Buffer.from(publicKey.export({ format: 'jwk' }).n ?? '', 'base64url'));
    let changed = modulus;
    while (changed >= modulus)
      changed =
        numberOf(node.publicDecrypt({ key: publicKey, padding: RAW }, pss(48))) | (1n << BigInt(modulusLength - 1));
    const signature = raw(Buffer.from(base64url(changed), 'base64url'));
    expect(both(keys, 'sha384', { padding: PSS, saltLength: 48 }, signature)).toEqual([false, false]);
  });

  test.each([
    ['sha512', {}, 'no RSA signatures with sha512'],
    ['sha384', { padding: RAW, saltLength: 48 }, 'unknown RSA padding'],
    ['sha384', { padding: PSS }, 'unknown RSA padding'],
  ] as const)('%s with %j is not verified in a browser', (hash, form, text) => {
    expect(() => browser.verify(hash, MESSAGE, { key: imported, ...form }, pss(48))).toThrow(text);
  });

  // Node accepts such a signature of PSS, so src/lib/x509/signature.ts checks the length itself.
  test.each([
    ['PKCS #1 v1.5', {}, false],
    ['PSS', { padding: PSS, saltLength: 48 }, true],
  ] as const)('%s, a signature without its first octet, which is zero', (_, form, nodeAccepts) => {
    let message = MESSAGE;
    let signature = Buffer.of(1);
    for (let i = 0; signature[0] !== 0; i++) {
      message = Buffer.from(String(i));
      signature = node.sign('sha384', message, { key: privateKey, ...form });
    }
    expect(both(keys, 'sha384', form, signature, message)).toEqual([true, true]);
    expect(both(keys, 'sha384', form, signature.subarray(1), message)).toEqual([nodeAccepts, false]);
  });
});

test('hashes are the same, in parts too', () => {
  for (const name of ['sha256', 'sha384', 'sha512', 'sha3-256', 'sha3-384', 'sha3-512'] as const) {
    expect(browser.createHash(name).update('ü').update(MESSAGE).digest('hex')).toBe(
      node.createHash(name).update('ü').update(MESSAGE).digest('hex'),
    );
  }
});
