import { describe } from 'vitest';
import { vendorRoots } from '../../../src/attestation/roots/vendor-roots.ts';
import { decodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { testNsmFlips, testQuoteFlips } from '../../support/attestation/flip-tests.ts';
import { capture, captureText } from '../../support/conformance.ts';

describe.each([
  ['TDX quote, version 4', 'tdx/v4-uptodate', 1_752_919_000, 4936, [0x01, 0x80, 0xff]],
  ['SGX quote, version 3', 'sgx/v3', 1_752_919_000, 4600, [0x01, 0xff]],
])('%s', (what, file, now, end, masks) => {
  const quote = capture(`${file}.quote`);
  const collateral = captureText(`${file}.collateral.json`);
  testQuoteFlips(what, { quote, collateral, root: vendorRoots().tdx, now, end }, masks);
});

describe('NSM document', () => {
  const { platform } = decodeAttestation(capture('nitro/versioned-v0-app.bin'));
  const bytes = platform.kind === 'nitro-enclave' ? platform.nsmQuote : new Uint8Array();
  testNsmFlips(bytes, { nowMs: 1_766_678_659_346, root: vendorRoots().nitroEnclave }, [0x01, 0x80, 0xff]);
});
