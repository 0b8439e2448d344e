import { describe, expect, test } from 'vitest';
import { parseQuote } from '../../../../src/attestation/tdx/quote.ts';
import type { TdReport } from '../../../../src/attestation/tdx/quote.ts';
import { quote as makeQuote } from '../../../support/attestation/mini-platform.ts';
import { capture, captureText } from '../../../support/conformance.ts';
import { hex, unhex } from '../../../support/vectors.ts';

const v4 = capture('tdx/v4-uptodate.quote');
const v5 = capture('tdx/v5-td15.quote');
const sgx = capture('sgx/v3.quote');

function tdReport(bytes: Uint8Array): TdReport {
  const { report } = parseQuote(bytes);
  if (report.kind === 'sgx') throw new Error('an SGX report');
  return report;
}

/** Absolute offsets of notes/attestation.md section 6.1: version 4, version 5. */
const FIELDS = [
  ['teeTcbSvn', 48, 54, 16],
  ['mrSeam', 64, 70, 48],
  ['mrSignerSeam', 112, 118, 48],
  ['seamAttributes', 160, 166, 8],
  ['tdAttributes', 168, 174, 8],
  ['xfam', 176, 182, 8],
  ['mrTd', 184, 190, 48],
  ['mrConfigId', 232, 238, 48],
  ['mrOwner', 280, 286, 48],
  ['mrOwnerConfig', 328, 334, 48],
  ['reportData', 568, 574, 64],
] as const;

describe('parseQuote', () => {
  test.each(FIELDS)('%s lies where it should', (field, at4, at5, length) => {
    expect(hex(tdReport(v4)[field])).toBe(hex(v4.subarray(at4, at4 + length)));
    expect(hex(tdReport(v5)[field])).toBe(hex(v5.subarray(at5, at5 + length)));
  });

  test('registers and the fields of TDX 1.5', () => {
    expect(tdReport(v4).rtmrs.map(hex)).toEqual([376, 424, 472, 520].map((at) => hex(v4.subarray(at, at + 48))));
    expect(tdReport(v5).rtmrs.map(hex)).toEqual([382, 430, 478, 526].map((at) => hex(v5.subarray(at, at + 48))));
    expect(tdReport(v4)).toMatchObject({ kind: 'td10', teeTcbSvn2: null, mrServiceTd: null });
    const { kind, teeTcbSvn2, mrServiceTd } = tdReport(v5);
    expect([kind, hex(teeTcbSvn2 ?? v5), hex(mrServiceTd ?? v5)]).toEqual([
      'td15',
      hex(v5.subarray(638, 654)),
      hex(v5.subarray(654, 702)),
    ]);
  });

  test('the signed region of every layout', () => {
    const lengths = [v4, v5, sgx, makeQuote({ version: 5, bodyType: 2 })].map(
      (bytes) => parseQuote(bytes).signedRegion.length,
    );
    expect(lengths).toEqual([632, 702, 432, 638]);
  });

  test('an SGX report', () => {
    const { report, header } = parseQuote(sgx);
    expect(header).toMatchObject({ version: 3, teeType: 0, attestationKeyType: 2 });
    if (report.kind !== 'sgx') throw new Error('not an SGX report');
    expect(hex(report.mrEnclave)).toBe(hex(sgx.subarray(112, 144)));
    expect(hex(report.mrSigner)).toBe(hex(sgx.subarray(176, 208)));
    expect(hex(report.reportData)).toBe(hex(sgx.subarray(368, 432)));
    expect(report.cpuSvn).toHaveLength(16);
  });

  test('authentication data with a PEM chain that ends in NUL, and padding after it', () => {
    const { auth } = parseQuote(v4);
    expect(auth.certification.type).toBe(5);
    expect(auth.certification.data.at(-1)).toBe(0);
    expect(auth.qeAuthData).toHaveLength(32);
    expect(auth.endorsement.length).toBe(4300 - 64);
    expect(hex(auth.endorsement.subarray(0, 64))).toBe(hex(auth.attestationKey));
    expect(parseQuote(v4.subarray(0, v4.length - 70))).toEqual(parseQuote(v4));
  });

  test('a quote recorded as hex text', () => {
    expect(parseQuote(unhex(captureText('tdx/v4-nocollateral.hex').trim().slice(2))).header.version).toBe(4);
  });
});
