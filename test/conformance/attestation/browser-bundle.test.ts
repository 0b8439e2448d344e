import { testBundledVerifier } from '../../support/attestation/bundle-tests.ts';
import { capture, captureText } from '../../support/conformance.ts';
import { OTHER_DEMANDS } from '../../support/verifier/one-check.ts';

/** Real hardware: file, collateral, and unix time. */
const HARDWARE: readonly (readonly [string, string | null, number])[] = [
  ['tdx/v4-uptodate.quote', 'tdx/v4-uptodate.collateral.json', 1_752_919_234],
  ['tdx/v4-uptodate.quote', 'tdx/v4-uptodate.collateral.json', 1_752_919_235],
  ['tdx/v5-td15.quote', 'tdx/v5-td15.collateral.json', 1_774_003_274],
  ['tdx/v4-nocollateral.hex', null, 1_752_919_234],
  ['sgx/v3.quote', 'sgx/v3.collateral.json', 1_752_919_277],
  ['nitro/versioned-v0-app.bin', null, 1_766_678_659.346],
  ['nitro/versioned-v0-2.bin', null, 1_766_668_537.578],
  ['nitro/versioned-v0-debug.bin', null, 1_766_650_846.577],
];

testBundledVerifier(
  HARDWARE.map(([file, collateral, at]) => ({
    name: `${file} at ${at}`,
    evidence: Buffer.from(capture(file)).toString('base64'),
    collateral: collateral === null ? null : captureText(collateral),
    roots: [],
    at,
    accept: OTHER_DEMANDS,
    expected: {},
  })),
);
