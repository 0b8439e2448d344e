import { describe, expect, test } from 'vitest';
import { NSM_DEFAULTS, createNsmEvidenceSource } from '../../../src/attester/nsm-device.ts';
import { decodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { cborBytes, cborMap, cborText } from '../../../src/lib/encoding/cbor-write.ts';
import { capture } from '../../support/conformance.ts';

function answer(document: Uint8Array): Uint8Array {
  return cborMap([[cborText('Attestation'), cborMap([[cborText('document'), cborBytes(document)]])]]);
}

describe('the NSM evidence source', () => {
  test('computes the image hash a real enclave was recorded with', async () => {
    const recorded = decodeAttestation(capture('nitro/versioned-v0-2.bin'));
    if (recorded.platform.kind !== 'nitro-enclave') throw new Error('not a Nitro vector');
    const document = recorded.platform.nsmQuote;
    const source = createNsmEvidenceSource({
      ...NSM_DEFAULTS,
      native: { nsmRequest: async () => answer(document) },
      appId: null,
    });
    const attestation = await source.attest(recorded.stack.reportData);
    expect(attestation.stack.config).toBe(
      '{"os_image_hash":"e0e742bd62280472ea840647754203d599cb39a7966cfed11237c1e86de9c857"}',
    );
    expect(attestation.stack.runtimeEvents).toEqual([]);
  });
});
