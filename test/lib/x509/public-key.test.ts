import { createPublicKey, generateKeyPairSync } from 'node:crypto';
import { describe, expect, test } from 'vitest';
import { importSpki } from '../../../src/lib/x509/public-key.ts';
import { P256PublicKey } from '../../../src/lib/crypto/p256-public-key.ts';
import { TAG } from '../../../src/lib/encoding/der.ts';
import { tlv } from '../../../src/lib/encoding/der-write.ts';
import { fill } from '../../support/bytes.ts';
import { bitString, integer, nothing, oid, sequence } from '../../support/der.ts';
import { refusedWith } from '../../support/refused-with.ts';

const code = (expected: string) => expect.objectContaining({ name: 'VerificationError', code: expected });

describe.each(['P-256', 'P-384', 'P-521'])('a key on %s', (namedCurve) => {
  const spki = new Uint8Array(
    generateKeyPairSync('ec', { namedCurve }).publicKey.export({ format: 'der', type: 'spki' }),
  );

  test('is imported as it is, or not at all', () => {
    if (namedCurve === 'P-521') expect(() => importSpki(spki)).toThrow(code('PUBLIC_KEY_UNSUPPORTED'));
    else {
      const key = importSpki(spki);
      if (key instanceof P256PublicKey)
        expect([namedCurve, Buffer.from(key.coordinates)]).toEqual(['P-256', Buffer.from(spki.subarray(27))]);
      else
        expect([
          namedCurve,
          key.equals(createPublicKey({ key: Buffer.from(spki), format: 'der', type: 'spki' })),
        ]).toEqual(['P-384', true]);
    }
  });

  test('is refused with any other last byte: its point is not on the curve', () => {
    for (let change = 1; change < 256; change++) {
      const other = spki.slice();
      other[other.length - 1] = (other.at(-1) ?? 0) ^ change;
      expect(() => importSpki(other)).toThrow(code('PUBLIC_KEY_UNSUPPORTED'));
    }
  });

  test('is refused with coordinates beyond the field, at infinity or compressed', () => {
    const size = { 'P-256': 32, 'P-384': 48 }[namedCurve] ?? 66;
    const at = spki.length - 2 * size;
    const beyond = spki.slice().fill(0xff, at);
    const zero = spki.slice().fill(0, at);
    const compressed = spki.slice();
    compressed[at - 1] = 2;
    for (const other of [beyond, zero, compressed])
      expect(() => importSpki(other)).toThrow(code('PUBLIC_KEY_UNSUPPORTED'));
  });
});

describe('an RSA key', () => {
  const ones = (first: number, octets: number): Uint8Array =>
    tlv(TAG.integer, Uint8Array.of(first), fill(octets, 0xff));
  const spkiOf = (...numbers: Uint8Array[]): Uint8Array =>
    sequence(sequence(oid('1.2.840.113549.1.1.1'), nothing()), bitString(sequence(...numbers)));
  const exponent = integer(65_537);

  test.each([2048, 4096])('of %i bits is imported', (bits) => {
    expect(importSpki(spkiOf(ones(0, bits / 8), exponent)).asymmetricKeyType).toBe('rsa');
  });

  test.each([
    ['a short modulus', spkiOf(ones(0x7f, 255), exponent), 'modulus of 2047 bits'],
    ['a long modulus', spkiOf(ones(1, 512), exponent), 'modulus of 4097 bits'],
    ['a far too long modulus', spkiOf(ones(1, 513), exponent), 'of a usable size'],
    ['a negative modulus', spkiOf(ones(0x80, 255), exponent), 'malformed RSA key: not a positive integer'],
    ['the exponent 3', spkiOf(ones(0, 256), integer(3)), 'exponent other than 65537'],
    ['a third number', spkiOf(ones(0, 256), exponent, exponent), 'malformed RSA key: more than 2 elements'],
    ['its end cut off', spkiOf(ones(0, 256), exponent).subarray(0, -1), 'public key'],
  ])('with %s is refused', (_, spki, text) => {
    expect(() => importSpki(spki)).toThrow(refusedWith('PUBLIC_KEY_UNSUPPORTED', text));
  });
});
