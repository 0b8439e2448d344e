import { describe, expect, test } from 'vitest';
import { parseCrl, serialKey } from '../../../../src/lib/x509/crl.ts';
import { captureJson } from '../../../support/conformance.ts';

describe('parseCrl', () => {
  test('reads a list of Intel', () => {
    const { pck_crl: text } = captureJson<{ pck_crl: string }>('tdx/v4-uptodate.collateral.json');
    const list = parseCrl(Uint8Array.from(Buffer.from(text, 'hex')));
    expect(list.nextUpdate).toBe(1_752_919_235);
    expect(list.revokedSerials.has(serialKey(Buffer.from('6FC34E5023E728923435D61AA4B83C618166AD35', 'hex')))).toBe(
      true,
    );
    expect(list.revokedSerials.has(serialKey(Buffer.from('00EFAE6E9715FCA13B87E333E8261ED6D990A926AD', 'hex')))).toBe(
      true,
    );
    expect(list.revokedSerials.has(serialKey(Buffer.from('01', 'hex')))).toBe(false);
  });
});
