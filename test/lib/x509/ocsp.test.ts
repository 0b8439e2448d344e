import { expect, test } from 'vitest';
import { signStatus } from '../../../src/simulator/gpu/gpu-status.ts';
import { seededKey } from '../../../src/simulator/seeded-keys.ts';
import { parseCertificate } from '../../../src/lib/x509/certificate.ts';
import { verifyCertificateStatus } from '../../../src/lib/x509/ocsp.ts';
import { PKIX_OID } from '../../../src/lib/x509/oids.ts';
import { certify, intermediate, leaf, MADE_AT_MS, root } from '../../support/attestation/mini-nitro.ts';
import type { TestCertificate } from '../../support/mini-ca.ts';
import { delegated } from '../../support/x509/delegated-ocsp.ts';
import { contextConstructed, enumerated, oid, sequence } from '../../support/der.ts';
import { refusedWith } from '../../support/refused-with.ts';

const ISSUED = Math.floor(MADE_AT_MS / 1000) - 600;
const about = ({ der }: TestCertificate) => ({
  certificate: parseCertificate(der),
  issuer: parseCertificate(intermediate.der),
});
const strangers = signStatus(
  { ...about(leaf), issuerKey: seededKey(new Uint8Array(32), 'p384', 'stranger') },
  'good',
  ISSUED,
);
const usages = [PKIX_OID.ocspSigning];
const responder = certify('responder', intermediate, { usages });
const answer = delegated(strangers, responder);

test.each([
  [ISSUED - 301, 'OCSP_NOT_YET_VALID'],
  [ISSUED - 300, null],
  [ISSUED + 86_400, null],
  [ISSUED + 86_401, 'OCSP_EXPIRED'],
])('an answer is valid for a day: at %i', (now, code) => {
  const verify = (): unknown => verifyCertificateStatus(answer, about(leaf), now);
  if (code === null) expect(verify()).toMatchObject({ state: 'good' });
  else expect(verify).toThrow(expect.objectContaining({ code }));
});

test('an answer about another certificate is refused', () => {
  expect(() =>
    verifyCertificateStatus(answer, { ...about(intermediate), issuer: parseCertificate(root.der) }, ISSUED),
  ).toThrow(expect.objectContaining({ code: 'OCSP_NOT_FOR_CERTIFICATE' }));
});

test.each([
  ['a stranger', strangers, 'OCSP_SIGNATURE_INVALID'],
  [
    'another key than that of the responder',
    delegated(answer, { ...responder, key: leaf.key }),
    'OCSP_SIGNATURE_INVALID',
  ],
  ['a certificate that is no responder', delegated(answer, leaf), 'OCSP_SIGNER_NOT_ALLOWED'],
  [
    'a forged responder',
    delegated(answer, certify('responder', { ...intermediate, key: leaf.key }, { usages })),
    'CERTIFICATE_SIGNATURE_INVALID',
  ],
])('an answer signed by %s is refused', (_, signed, code) => {
  expect(() => verifyCertificateStatus(signed, about(leaf), ISSUED)).toThrow(expect.objectContaining({ code }));
});

test.each([
  ['16385 bytes, at most 16384', Buffer.concat([answer], 16_385)],
  // A refusal such as tryLater has only its status (RFC 6960 section 4.2.1).
  ['refused to answer, with status 3', sequence(enumerated(3))],
  ['missing element of tag 0xa0', sequence(enumerated(0))],
  [
    '1 elements instead of 2',
    sequence(enumerated(0), contextConstructed(0, sequence(oid(PKIX_OID.ocspBasicResponse)))),
  ],
])('an answer is unusable with "%s"', (text, bytes) => {
  expect(() => verifyCertificateStatus(bytes, about(leaf), ISSUED)).toThrow(refusedWith('OCSP_MALFORMED', text));
});
