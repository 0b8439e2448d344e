import { describe, expect, it } from 'vitest';
import { parseTpmAttest } from '../../../../src/attestation/tpm/attest.ts';
import { capture } from '../../../support/conformance.ts';
import { hex } from '../../../support/vectors.ts';

describe('TPMS_ATTEST', () => {
  it('of a real TPM', () => {
    const { extraData, selections, pcrDigest } = parseTpmAttest(capture('tpm/tpms-attest.bin'));
    expect(hex(extraData)).toBe('12345678');
    expect(hex(pcrDigest)).toBe('d8de2be2e8a319cddf3d1ce1a310f45e30fd335255278e4fcbd59a5f58887648');
    expect(selections.every(({ algorithm }) => algorithm === 0x000b)).toBe(true);
  });
});
