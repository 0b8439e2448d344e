import { describe, expect, it } from 'vitest';
import { messageChain } from '../../../../src/lib/errors/base.js';
import { decodeCsr } from '../../../../src/lib/x509/csr.js';
import { verifyCsr } from '../../../../src/lib/x509/verify-csr.js';
import { hex, thrownBy } from '../../../support/bytes.js';
import { recordedSignCerts } from '../../../support/x509/recorded-sign-certs.js';

describe('requests sent to an existing KMS', () => {
  it.each(recordedSignCerts.filter(({ request }) => request.api_version === 2))('$case', ({ request, answer }) => {
    const csr = hex(request.csr);
    const run = (): void => verifyCsr(csr, decodeCsr(csr, 2), hex(request.signature));
    if (answer.error === undefined) run();
    else expect(messageChain(thrownBy(run))).toBe(answer.error);
  });
});
