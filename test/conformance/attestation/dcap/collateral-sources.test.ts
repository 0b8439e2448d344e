import { describe, expect, test } from 'vitest';
import { parseCollateralJson } from '../../../../src/attestation/dcap/collateral-format.ts';
import { captureText } from '../../../support/conformance.ts';
import { hex } from '../../../support/vectors.ts';

describe('the JSON form', () => {
  const text = captureText('tdx/v4-uptodate.collateral.json');
  const fields = JSON.parse(text) as Record<string, unknown>;

  test('of a recorded file', () => {
    const parsed = parseCollateralJson(text);
    expect(parsed.tcbInfo).toBe(fields['tcb_info']);
    expect(hex(parsed.pckCrl)).toBe(fields['pck_crl']);
    expect(parsed.tcbInfoSignature).toHaveLength(64);
    expect(parsed.pckCertificateChain).toBeNull();
    expect(parseCollateralJson(JSON.stringify({ ...fields, pck_certificate_chain: 'PEM' })).pckCertificateChain).toBe(
      'PEM',
    );
  });
});
