import { encode } from 'cborg';
import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { decodeCbor } from '../../../src/lib/encoding/cbor.ts';
import { hex } from '../../support/bytes.ts';

const malformed = expect.objectContaining({ name: 'CborError', code: 'CBOR_MALFORMED' });

it.each([
  '9f',
  '81',
  '5f',
  'bf',
  'bf00',
  '5f6100ff',
  '5f5f4100ffff',
  '1c',
  'ff',
  'f800',
  'fc',
  '62c328',
  'a1f600',
  'a14000',
  `${'81'.repeat(20)}00`,
  '9bffffffffffffffff',
  'bbffffffffffffffff',
  '5bffffffffffffffff',
  // A repeated key, in two encodings of the same number.
  'a200010002',
  'a20001180002',
])('refuses %s', (text) => {
  expect(() => decodeCbor(hex(text))).toThrow(malformed);
});

it('agrees with an independent implementation', async () => {
  const value = fc.letrec((tie) => ({
    any: fc.oneof(
      { maxDepth: 3 },
      fc.integer(),
      fc.string(),
      fc.uint8Array().map((bytes) => Uint8Array.from(bytes)),
      fc.array(tie('any'), { maxLength: 4 }),
    ),
  })).any;
  await fc.assert(
    fc.property(value, (given) => {
      expect(decodeCbor(encode(given))).toEqual(given);
    }),
  );
});
