import { expect, test } from 'vitest';
import { type Certificate, parseCertificate } from '../../../../src/lib/x509/certificate.ts';
import { verifyCertificateStatus } from '../../../../src/lib/x509/ocsp.ts';
import { ocspRequest } from '../../../../src/lib/x509/ocsp-request.ts';
import { gpuChain, gpuVector, seconds } from '../../../support/attestation/gpu-vectors.ts';

const chain = gpuChain(gpuVector('h100-550/chain.pem')).map(parseCertificate);
const about = (i: number): { certificate: Certificate; issuer: Certificate } => {
  const [certificate, issuer] = chain.slice(i);
  if (certificate === undefined || issuer === undefined) throw new Error('no such certificate');
  return { certificate, issuer };
};
const answer = gpuVector('h100-550/ocsp-device-1.der');
const ISSUED = seconds('2025-08-21T06:47:07Z');

test('a request is what openssl makes', () => {
  expect(Buffer.from(ocspRequest(about(1)))).toEqual(Buffer.from(gpuVector('generated/ocsp-request.der')));
});

test.each([
  [ISSUED - 301, 'OCSP_NOT_YET_VALID'],
  [ISSUED - 300, null],
  [ISSUED + 86_400, null],
  [ISSUED + 86_401, 'OCSP_EXPIRED'],
])('an answer is valid for a day: at %i', (now, code) => {
  const verify = (): unknown => verifyCertificateStatus(answer, about(1), now);
  if (code === null) expect(verify()).toMatchObject({ state: 'good' });
  else expect(verify).toThrow(expect.objectContaining({ code }));
});

test('an answer about another certificate is refused', () => {
  expect(() => verifyCertificateStatus(answer, about(2), ISSUED)).toThrow(
    expect.objectContaining({ code: 'OCSP_NOT_FOR_CERTIFICATE' }),
  );
});
