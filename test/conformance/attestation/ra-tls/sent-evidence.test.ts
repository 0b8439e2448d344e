import { describe, expect, it } from 'vitest';
import { parsePemChain } from '../../../../src/lib/x509/pem.ts';
import { attestationIn } from '../../../support/attestation/certificate-evidence.ts';
import { captureText } from '../../../support/conformance.ts';

function der(pem: string): Uint8Array {
  const [first] = parsePemChain(pem, 4);
  if (first === undefined) throw new Error('no certificate');
  return first;
}

describe('certificates of attested clients as an existing KMS recorded them', () => {
  it('the RPC certificate of a KMS has evidence as well', () => {
    expect(attestationIn(der(captureText('kms/dir/rpc.crt'))).platform.kind).toBe('tdx');
  });
});
