import { generateKeyPairSync } from 'node:crypto';
import { expect, it } from 'vitest';
import { isSignedByAny } from '../../src/attestation/chained-certificates.ts';
import { parseCertificate } from '../../src/lib/x509/certificate.ts';
import { parseCrl } from '../../src/lib/x509/crl.ts';
import { certificate, crl } from '../support/mini-ca.ts';

it.each([
  ['secp384r1', true],
  ['secp256k1', false],
])('an issuer with a key on %s vouches for its list: %s', (namedCurve, vouches) => {
  const issuer = certificate({ subject: 'CA', key: generateKeyPairSync('ec', { namedCurve }).privateKey });
  expect(isSignedByAny(new Set([parseCertificate(issuer.der)]), parseCrl(crl({ issuer })))).toBe(vouches);
});
