import { describe, expect, it } from 'vitest';
import { messageChain } from '../../../../src/lib/errors/base.ts';
import { decodeCsr } from '../../../../src/lib/x509/csr.ts';
import { verifyCsr } from '../../../../src/lib/x509/verify-csr.ts';
import { hex, thrownBy } from '../../../support/bytes.ts';
import { recordedSignCerts } from '../../../support/x509/recorded-sign-certs.ts';

describe('requests sent to an existing KMS', () => {
  it.each(recordedSignCerts.filter(({ request }) => request.api_version === 2))('$case', ({ request, answer }) => {
    const csr = hex(request.csr);
    const run = (): void => verifyCsr(csr, decodeCsr(csr, 2), hex(request.signature));
    if (answer.error === undefined) run();
    else expect(messageChain(thrownBy(run))).toBe(answer.error);
  });
});
