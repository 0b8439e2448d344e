import { describe, expect, test } from 'vitest';
import { VerificationError } from '../../../src/lib/errors/verification-error.ts';
import { parseCrl, serialKey } from '../../../src/lib/x509/crl.ts';
import { children, readDer, TAG } from '../../../src/lib/encoding/der.ts';
import { time, tlv } from '../../../src/lib/encoding/der-write.ts';
import { vector } from '../../support/vectors.ts';
import {
  boolean,
  contextConstructed,
  contextPrimitive,
  enumerated,
  integer,
  oid,
  sequence,
} from '../../support/der.ts';
import { crl, testKey } from '../../support/mini-ca.ts';
import type { CrlOptions } from '../../support/mini-ca.ts';
import { refusedWith } from '../../support/refused-with.ts';

const issuer = { subject: 'ca', key: testKey('ca') };
const uri = contextPrimitive(6, Buffer.from('http://crl.test/a'));
const distributionPoint = (...flags: Uint8Array[]): Uint8Array =>
  sequence(contextConstructed(0, contextConstructed(0, uri)), ...flags);

function codeOf(run: () => unknown): string {
  try {
    run();
  } catch (error) {
    if (error instanceof VerificationError) return error.code;
    throw error;
  }
  return 'accepted';
}

describe('parseCrl', () => {
  const refused: [string, Partial<CrlOptions>][] = [
    ['version 1', { version: 0 }],
    ['no extensions', { extensions: null }],
    ['a delta list', { extensions: [{ oid: '2.5.29.27', value: integer(1) }] }],
    ['an unknown critical extension', { extensions: [{ oid: '1.2.3.4', value: integer(1), critical: true }] }],
    [
      'a repeated extension',
      {
        extensions: [
          { oid: '2.5.29.20', value: integer(1) },
          { oid: '2.5.29.20', value: integer(2) },
        ],
      },
    ],
    [
      'an indirect list',
      {
        extensions: [
          {
            oid: '2.5.29.28',
            value: distributionPoint(contextPrimitive(4, boolean(true).subarray(2))),
            critical: true,
          },
        ],
      },
    ],
    [
      'a list of some reasons',
      { extensions: [{ oid: '2.5.29.28', value: distributionPoint(contextPrimitive(3, Uint8Array.of(1, 2))) }] },
    ],
    [
      'a list of attribute certificates',
      { extensions: [{ oid: '2.5.29.28', value: distributionPoint(contextPrimitive(5, Uint8Array.of(0xff))) }] },
    ],
    ['a distribution point without names', { extensions: [{ oid: '2.5.29.28', value: sequence() }] }],
    [
      'an entry of another issuer',
      { revoked: [1], entryExtensions: [{ oid: '2.5.29.29', value: sequence(), critical: true }] },
    ],
    [
      'an unknown critical entry extension',
      { revoked: [1], entryExtensions: [{ oid: '1.2.3.4', value: sequence(), critical: true }] },
    ],
  ];
  test.each(refused)('refuses %s', (_name, options) => {
    expect(codeOf(() => parseCrl(crl({ issuer, ...options })))).toBe('CRL_MALFORMED');
  });

  test('accepts reasons and unknown extensions that are not critical', () => {
    const der = crl({
      issuer,
      revoked: [7],
      entryExtensions: [{ oid: '2.5.29.21', value: enumerated(1) }],
      extensions: [
        { oid: '2.5.29.20', value: integer(1) },
        { oid: '1.2.3.4', value: integer(1) },
      ],
    });
    expect([...parseCrl(der).revokedSerials]).toEqual([serialKey(Uint8Array.of(7))]);
  });

  test('refuses any truncation, and bytes that are no list at all', () => {
    const der = crl({ issuer, revoked: [1, 2] });
    for (let length = 0; length < der.length; length++)
      expect(codeOf(() => parseCrl(der.subarray(0, length)))).toBe('CRL_MALFORMED');
    expect(codeOf(() => parseCrl(Uint8Array.from([...der, 0])))).toBe('CRL_MALFORMED');
    expect(codeOf(() => parseCrl(vector('roots/intel-sgx-root.der')))).toBe('CRL_MALFORMED');
    expect(codeOf(() => parseCrl(new Uint8Array((4 << 20) + 1)))).toBe('CRL_MALFORMED');
  });
});

describe('a damaged list', () => {
  const partsOf = (der: Uint8Array): Uint8Array[] => children(readDer(der)).map(({ raw }) => raw);
  const [tbs = sequence(), ...signature] = partsOf(crl({ issuer }));
  /** The list with one more field after nextUpdate. */
  const withField = (field: Uint8Array): Uint8Array =>
    tlv(TAG.sequence, tlv(TAG.sequence, ...partsOf(tbs).toSpliced(5, 0, field)), ...signature);
  const entry = (...more: Uint8Array[]): Uint8Array => tlv(TAG.sequence, integer(1), time(0), ...more);
  const withEntries = (entries: Uint8Array): Uint8Array => withField(tlv(TAG.sequence, entries));
  const withExtension = (id: string, value: Uint8Array): Uint8Array =>
    crl({ issuer, extensions: [{ oid: id, value }] });
  const emptyFlag = tlv(TAG.sequence, oid('1.2.3'), tlv(TAG.boolean), tlv(TAG.octetString));

  test.each([
    ['no nextUpdate', crl({ issuer, nextUpdate: null })],
    ['more than 3 elements', sequence(tbs, ...signature, integer(1))],
    ['unexpected element', withField(contextConstructed(0, sequence()))],
    ['unexpected element in an entry', withEntries(entry(sequence(), integer(1)))],
    ['more than 65536 entries', withEntries(Buffer.alloc(65_537 * entry().length, entry()))],
    ['1.2.3 has a malformed criticality', withEntries(entry(tlv(TAG.sequence, emptyFlag)))],
    [
      'named relative to its issuer',
      withExtension('2.5.29.28', sequence(contextConstructed(0, contextConstructed(1)))),
    ],
  ])('is refused with "%s"', (text, der) => {
    expect(() => parseCrl(der)).toThrow(refusedWith('CRL_MALFORMED', text));
  });

  test.each(['', '80', '01'.repeat(22)])('is refused for the number "%s"', (digits) => {
    const der = withExtension('2.5.29.20', tlv(TAG.integer, Buffer.from(digits, 'hex')));
    expect(() => parseCrl(der)).toThrow(refusedWith('CRL_MALFORMED', 'the number is not that of a revocation list'));
  });
});
