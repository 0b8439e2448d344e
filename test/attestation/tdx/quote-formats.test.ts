import { expect, test } from 'vitest';
import { rtmrsOf, tdReportOf } from '../../../src/attestation/tdx/quote.ts';
import { createDevelopmentQuoter, type TdxQuoteFormat } from '../../../src/simulator/tdx/tdx-quote.ts';
import { verifyQuote } from '../../support/attestation/verify-quote.ts';
import { refusedWith } from '../../support/refused-with.ts';
import { SGX_SAMPLE } from '../../support/attestation/sample-quotes.ts';
import { thrownBy } from '../../support/bytes.ts';
import { collateral, NOW, pki, reportData, seed, td } from '../../support/simulator/development.ts';

const quoteOf = (format: TdxQuoteFormat): Uint8Array =>
  createDevelopmentQuoter(seed, pki, format).quote(td, reportData);
const verify = (quote: Uint8Array) => verifyQuote(quote, collateral, { now: NOW, root: pki.root });

test.each([
  ['v4', 4, 'td10', 48 + 584],
  ['v5-type2', 5, 'td10', 54 + 584],
  ['v5-type3', 5, 'td15', 54 + 648],
  ['v5-type4', 5, 'td15', 54 + 885],
] as const)('a %s quote verifies, and is signed to the last byte of its body', (format, version, kind, signed) => {
  const quote = quoteOf(format);
  expect(verify(quote)).toMatchObject({ status: 'UpToDate', version, report: { kind, ...td, reportData } });
  const changed = quote.map((byte, at) => (at === signed - 1 ? byte ^ 1 : byte));
  expect(thrownBy(() => verify(changed))).toMatchObject({ code: 'QUOTE_SIGNATURE_INVALID' });
});

test('the stated size of the body must be that of its type', () => {
  expect(() => verify(quoteOf('v5-type4').with(50, 0))).toThrow('type 4 has 885 bytes, not 768');
});

test.each([
  ['version 6', 0, 6, 'QUOTE_VERSION_UNSUPPORTED'],
  ['body type 5', 48, 5, 'QUOTE_VERSION_UNSUPPORTED'],
  ['key type 3', 2, 3, 'QUOTE_KEY_TYPE_UNSUPPORTED'],
])('a verifier names %s as unknown, while the guest still reads its own registers', (name, at, value, code) => {
  const quote = quoteOf('v5-type4').with(at, value);
  expect(thrownBy(() => verify(quote))).toMatchObject({ code, message: expect.stringContaining(name) });
  expect(tdReportOf(quote)).toMatchObject({ ...td, reportData });
  expect(rtmrsOf(Uint8Array.from(quote))).toEqual(tdReportOf(quote).rtmrs);
});

test('the quote of an SGX enclave has no TD report', () => {
  expect(() => tdReportOf(SGX_SAMPLE.quote)).toThrow(refusedWith('QUOTE_BODY_NOT_FOR_TEE', 'not of a trust domain'));
});
