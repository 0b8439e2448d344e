import { describe, expect, it } from 'vitest';
import { isDebugEnclave, verifyNsmDocument } from '../../../../src/attestation/nitro/verify.ts';
import { vendorRoots } from '../../../../src/attestation/roots/vendor-roots.ts';
import { decodeAttestation } from '../../../../src/attestation/wire/decode.ts';
import { capture } from '../../../support/conformance.ts';

function realDocument(file: string): Uint8Array {
  const { platform } = decodeAttestation(capture(`nitro/${file}`));
  if (platform.kind !== 'nitro-enclave') throw new Error('not Nitro');
  return platform.nsmQuote;
}

describe('documents of real enclaves', () => {
  it.each([
    ['versioned-v0-app.bin', 1_766_678_659_346, false],
    ['versioned-v0-2.bin', 1_766_668_537_578, false],
    ['versioned-v0-debug.bin', 1_766_650_846_577, true],
  ])('%s', (file, nowMs, debug) => {
    const { document: verified, validUntil } = verifyNsmDocument(realDocument(file), {
      nowMs,
      root: vendorRoots().nitroEnclave,
    });
    expect(verified.moduleId).toMatch(/^i-[0-9a-f]{17}-enc/);
    expect(verified.pcrs.size).toBe(16);
    expect(verified.userData).toHaveLength(64);
    expect(verified.nonce).toBeNull();
    expect(isDebugEnclave(verified)).toBe(debug);
    expect(validUntil).toBe(Math.floor((verified.timestampMs + 3_600_000) / 1000));
  });
});
