import { describe, expect, test } from 'vitest';
import { parsePckExtension, PCK_EXTENSION_OID, pckCaOf } from '../../../src/attestation/tdx/pck-extension.ts';
import { VerificationError } from '../../../src/lib/errors/verification-error.ts';
import { enumerated, integer, octetString, oid, sequence } from '../../support/der.ts';
import { nameDer } from '../../support/mini-ca.ts';
import { pckExtension, PPID } from '../../support/attestation/mini-platform.ts';
import { hex } from '../../support/vectors.ts';

function codeOf(value: Uint8Array): string {
  try {
    parsePckExtension(value);
  } catch (error) {
    if (error instanceof VerificationError) return error.code;
    throw error;
  }
  return 'accepted';
}

const entry = (suffix: string, value: Uint8Array): Uint8Array => sequence(oid(`${PCK_EXTENSION_OID}.${suffix}`), value);
const tcb = sequence(entry('2.17', integer(3)), entry('2.18', octetString(new Uint8Array(16))));
const ENTRIES: Readonly<Record<string, Uint8Array>> = {
  '1': octetString(new Uint8Array(16)),
  '2': tcb,
  '3': octetString(new Uint8Array(2)),
  '4': octetString(new Uint8Array(6)),
  '5': enumerated(0),
};
const build = (changes: Record<string, Uint8Array | null>): Uint8Array =>
  sequence(
    ...Object.entries({ ...ENTRIES, ...changes }).flatMap(([suffix, value]) =>
      value === null ? [] : [entry(suffix, value)],
    ),
  );

describe('the SGX extension', () => {
  test('of a generated platform', () => {
    const { ppid, fmspc, pceSvn, pceId, cpuSvn } = parsePckExtension(pckExtension().value);
    expect([hex(ppid), hex(fmspc), pceSvn, hex(pceId), hex(cpuSvn)]).toEqual([
      hex(PPID),
      '000102030405',
      11,
      '0000',
      '05'.repeat(16),
    ]);
    expect(pckCaOf(nameDer('Test SGX PCK Platform CA'))).toBe('platform');
  });

  test('the CA is the processor one when its name says neither or both', () => {
    expect(pckCaOf(nameDer('Some CA'))).toBe('processor');
    expect(pckCaOf(nameDer('Platform and Processor CA'))).toBe('processor');
  });

  test('the first of two entries of one kind counts', () => {
    const twice = sequence(
      entry('4', octetString(Uint8Array.of(9, 9, 9, 9, 9, 9))),
      ...Object.entries(ENTRIES).map(([suffix, value]) => entry(suffix, value)),
    );
    expect(hex(parsePckExtension(twice).fmspc)).toBe('090909090909');
  });

  test('unknown entries are passed over', () => {
    expect(codeOf(build({ '9': integer(1) }))).toBe('accepted');
  });

  test.each<[string, Uint8Array]>([
    ['nothing', new Uint8Array()],
    ['no PPID', build({ '1': null })],
    ['a PPID of 15 bytes', build({ '1': octetString(new Uint8Array(15)) })],
    ['no TCB', build({ '2': null })],
    ['no PCE id', build({ '3': null })],
    ['no FMSPC', build({ '4': null })],
    ['an FMSPC of 5 bytes', build({ '4': octetString(new Uint8Array(5)) })],
    ['no SGX type', build({ '5': null })],
    ['an SGX type that is not enumerated', build({ '5': integer(0) })],
    ['no PCESVN', build({ '2': sequence(entry('2.18', octetString(new Uint8Array(16)))) })],
    [
      'a PCESVN of three octets',
      build({ '2': sequence(entry('2.17', integer(0x8000)), entry('2.18', octetString(new Uint8Array(16)))) }),
    ],
    [
      'a CPUSVN of 15 bytes',
      build({ '2': sequence(entry('2.17', integer(1)), entry('2.18', octetString(new Uint8Array(15)))) }),
    ],
    ['an entry with three parts', sequence(sequence(oid('1.2.3'), integer(1), integer(2)))],
    ['an entry that is no sequence', sequence(integer(1))],
    ['65 entries', sequence(...Array.from({ length: 65 }, (_, i) => sequence(oid(`1.2.${i}`), integer(1))))],
  ])('refuses %s', (_name, value) => {
    expect(codeOf(value)).toBe('PCK_EXTENSION_MALFORMED');
  });

  test('refuses every truncation', () => {
    const { value } = pckExtension();
    for (let length = 0; length < value.length; length++)
      expect(codeOf(value.subarray(0, length))).toBe('PCK_EXTENSION_MALFORMED');
  });
});
