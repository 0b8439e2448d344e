import { constants, createPublicKey, generateKeyPairSync, sign } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { snpRoot } from '../../../src/attestation/sev-snp/root.ts';
import { parseCertificate } from '../../../src/lib/x509/certificate.ts';
import { publicKeyOf } from '../../../src/lib/x509/path.ts';
import { isPssSha384, isSignedBy } from '../../../src/lib/x509/signature.ts';
import { certify, rsa } from '../../support/attestation/mini-amd.ts';
import { pssIdentifier } from '../../support/mini-ca.ts';
import { unhex } from '../../support/vectors.ts';
import { refusedWith } from '../../support/refused-with.ts';

const root = certify('root', { key: rsa(), ca: true });
const ark = parseCertificate(root.der);
const asvk = parseCertificate(certify('signer', { key: rsa(), ca: true, issuer: root }).der);
const unsupported = expect.objectContaining({ code: 'SIGNATURE_ALGORITHM_UNSUPPORTED' });

describe('RSASSA-PSS with SHA-384', () => {
  it('verifies a chain', () => {
    expect(isSignedBy(asvk, publicKeyOf(ark, 'ec-or-rsa'))).toBe(true);
    expect([...snpRoot(ark.raw).raw]).toEqual([...ark.raw]);
    expect(isSignedBy(ark, publicKeyOf(asvk, 'ec-or-rsa'))).toBe(false);
  });

  it('notices a changed certificate', () => {
    const tbs = Uint8Array.from(asvk.tbs);
    tbs[tbs.length - 1] = (tbs[tbs.length - 1] ?? 0) ^ 1;
    expect(isSignedBy({ ...asvk, tbs }, publicKeyOf(ark, 'ec-or-rsa'))).toBe(false);
  });

  it('refuses a signature without its leading zero', () => {
    const privateKey = rsa();
    const publicKey = createPublicKey(privateKey);
    const padding = { padding: constants.RSA_PKCS1_PSS_PADDING, saltLength: 48 };
    let signature = Buffer.of(1);
    while (signature[0] !== 0) signature = sign('sha384', asvk.tbs, { key: privateKey, ...padding });
    expect(isSignedBy({ ...asvk, signature }, publicKey)).toBe(true);
    expect(isSignedBy({ ...asvk, signature: signature.subarray(1) }, publicKey)).toBe(false);
  });

  it('has one set of parameters, the trailer written or not', () => {
    expect(isPssSha384(asvk.signatureAlgorithmRaw)).toBe(true);
    expect(isPssSha384(pssIdentifier())).toBe(true);
    const sha384 = '300d06096086480165030402020500';
    const mgf1 = '301a06092a864886f70d010108' + sha384;
    const of = (hash: string, mask: string, salt: string): Uint8Array => {
      const parameters = `a00f${hash}a11c${mask}a203020130`.replace('020130', `0201${salt}`);
      return unhex(
        `3041${'06092a864886f70d01010a'}30${(parameters.length / 2).toString(16).padStart(2, '0')}${parameters}`,
      );
    };
    expect(isPssSha384(of(sha384, mgf1, '30'))).toBe(true);
    expect(isPssSha384(of(sha384, mgf1, '20'))).toBe(false);
    const sha256 = '300d06096086480165030402010500';
    expect(isPssSha384(of(sha256, mgf1, '30'))).toBe(false);
    expect(isPssSha384(of(sha384, mgf1.replace(sha384, sha256), '30'))).toBe(false);
    for (const text of [
      '',
      '3000',
      '300b06092a864886f70d01010a',
      '300d06092a864886f70d01010a3000',
      '300d06092a864886f70d01010b0500',
    ])
      expect(isPssSha384(unhex(text))).toBe(false);
  });

  it('is refused with other parameters, and with a key that is not RSA', () => {
    const key = rsa();
    const other = parseCertificate(certify('root', { key, ca: true, identifier: pssIdentifier(32) }).der);
    expect(() => isSignedBy(other, publicKeyOf(other, 'ec-or-rsa'))).toThrow(unsupported);
    expect(() => isSignedBy(asvk, generateKeyPairSync('ec', { namedCurve: 'P-384' }).publicKey)).toThrow(unsupported);
  });
});

it('an RSA key is refused unless the caller allows its kind', () => {
  expect(() => publicKeyOf(ark)).toThrow(refusedWith('PUBLIC_KEY_UNSUPPORTED', 'has an RSA key, where only P-256'));
});
