import { describe, expect, test } from 'vitest';
import { parsePckExtension, PCK_EXTENSION_OID, pckCaOf } from '../../../../src/attestation/tdx/pck-extension.ts';
import { parseQuote } from '../../../../src/attestation/tdx/quote.ts';
import { parseCertificate } from '../../../../src/lib/x509/certificate.ts';
import type { Certificate } from '../../../../src/lib/x509/certificate.ts';
import { parsePemChain } from '../../../../src/lib/x509/pem.ts';
import { capture } from '../../../support/conformance.ts';
import { hex } from '../../../support/vectors.ts';

function leafOf(quote: string): Certificate {
  const [leaf = new Uint8Array()] = parsePemChain(
    Buffer.from(parseQuote(capture(quote)).auth.certification.data).toString('latin1'),
    3,
  );
  return parseCertificate(leaf);
}

describe('the SGX extension', () => {
  test('of a real platform', () => {
    const leaf = leafOf('tdx/v4-uptodate.quote');
    const value = leaf.extensions.get(PCK_EXTENSION_OID)?.value ?? new Uint8Array();
    const { ppid, fmspc, pceSvn, pceId, cpuSvn } = parsePckExtension(value);
    expect([hex(ppid), hex(fmspc), pceSvn, hex(pceId), cpuSvn.length]).toEqual([
      '811dca2a26b952e85bb6448b097ba4fd',
      'b0c06f000000',
      11,
      '0000',
      16,
    ]);
    expect(pckCaOf(leaf.issuerRaw)).toBe('platform');
    expect(pckCaOf(leafOf('sgx/v3.quote').issuerRaw)).toBe('processor');
  });
});
