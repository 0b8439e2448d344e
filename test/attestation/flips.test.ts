import { describe } from 'vitest';
import { testNsmFlips, testQuoteFlips } from '../support/attestation/flip-tests.ts';
import { document, MADE_AT_MS, root as nitroRoot } from '../support/attestation/mini-nitro.ts';
import { NOW, root } from '../support/attestation/mini-platform.ts';
import { SGX_SAMPLE, TDX_SAMPLE } from '../support/attestation/sample-quotes.ts';

describe.each([
  ['generated TDX quote', TDX_SAMPLE, 70],
  ['generated SGX quote', SGX_SAMPLE, 0],
])('%s', (what, sample, padding) => {
  testQuoteFlips(what, { ...sample, root: root.der, now: NOW, end: sample.quote.length - padding }, [0x01]);
});

describe('generated NSM document', () => {
  testNsmFlips(Uint8Array.from(document()), { nowMs: MADE_AT_MS, root: nitroRoot.der }, [0x01]);
});
