import { expect, test } from 'vitest';
import { CertificateMemory } from '../../../src/attestation/certificate-memory.ts';
import { checkCollateral } from '../../../src/attestation/dcap/checked-collateral.ts';
import { parseCollateralJson } from '../../../src/attestation/dcap/collateral-format.ts';
import { type QuoteVerdict, verifyQuoteWith } from '../../../src/attestation/dcap/verify-quote.ts';
import { verifyNsmDocument } from '../../../src/attestation/nitro/verify.ts';
import { DstackError } from '../../../src/lib/errors/base.ts';
import { flipEach, report } from './flips.ts';

const range = (from: number, until: number): number[] => Array.from({ length: until - from }, (_, i) => from + i);

export interface FlippedQuote {
  readonly quote: Uint8Array;
  /** JSON. */
  readonly collateral: string;
  readonly root: Uint8Array;
  readonly now: number;
  /** Offset of the padding. */
  readonly end: number;
}

/** Registers tests that no byte of a quote can be changed unnoticed. */
export function testQuoteFlips(
  what: string,
  { quote, collateral, root, now, end }: FlippedQuote,
  masks: readonly number[],
): void {
  const checked = checkCollateral(parseCollateralJson(collateral), { root, now });
  const verify = (bytes: Uint8Array): QuoteVerdict => verifyQuoteWith(checked, bytes, now);

  test.each(masks)(
    'a byte ^ %i is refused, or padding behind the quote',
    (mask) => {
      const outcome = flipEach(quote, mask, verify);
      report(what, mask, outcome);
      expect(outcome.same).toEqual(range(end, quote.length));
      expect(outcome.refused).toEqual(range(0, end));
    },
    60_000,
  );

  test('no other value of a length, a type or a separator passes either', () => {
    const structure = [...quote.keys()].filter((at) => isStructure(quote, at) && at < end);
    expect(structure.length).toBeGreaterThan(10);
    expect(everyOtherValue(quote, structure, verify)).toEqual([]);
  }, 180_000);
}

/** True for lengths and types in the authentication data, and for the end of the certificate chain. */
function isStructure(quote: Uint8Array, at: number): boolean {
  const body = quote[0] === 3 ? 432 : 632;
  const isLength = at >= body && at < body + 4;
  const isOuterRecord = quote[0] === 4 && at >= body + 132 && at < body + 138;
  const qe = body + 132 + (quote[0] === 4 ? 6 : 0) + 448;
  const isQeRecord = (at >= qe && at < qe + 2) || (at >= qe + 34 && at < qe + 40);
  return isLength || isOuterRecord || isQeRecord || (at > qe && quote[at] === 0x2d && quote[at - 1] === 0x0a);
}

/** Offsets and values that are accepted. */
function everyOtherValue(
  bytes: Uint8Array,
  offsets: readonly number[],
  verify: (bytes: Uint8Array) => unknown,
): string[] {
  const passed: string[] = [];
  for (const at of offsets) {
    const changed = bytes.slice();
    for (let value = 0; value < 256; value++) {
      changed[at] = value;
      try {
        if (value !== bytes[at]) verify(changed);
        else continue;
        passed.push(`${at}=${value}`);
      } catch (error) {
        if (!(error instanceof DstackError)) throw error;
      }
    }
  }
  return passed;
}

/** The same for an NSM document. */
export function testNsmFlips(
  bytes: Uint8Array,
  trust: { readonly nowMs: number; readonly root: Uint8Array },
  masks: readonly number[],
): void {
  const options = { ...trust, memory: new CertificateMemory() };
  const verify = (changed: Uint8Array): unknown => verifyNsmDocument(changed, options);

  test.each(masks)(
    'a byte ^ %i is refused',
    (mask) => {
      const outcome = flipEach(bytes, mask, verify);
      report('NSM document', mask, outcome);
      expect(outcome.same).toEqual([]);
      expect(outcome.refused).toHaveLength(bytes.length);
    },
    60_000,
  );

  test('no other value of the envelope passes either', () => {
    expect(everyOtherValue(bytes, range(0, 12), verify)).toEqual([]);
  });
}
