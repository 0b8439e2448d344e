import { X509Certificate } from 'node:crypto';
import { expect, it } from 'vitest';
import { issueClientCertificate } from '../../src/client/client-certificate.js';
import { P256Key } from '../../src/lib/crypto/p256.js';
import { p256KeyToPem } from '../../src/lib/crypto/p256-pem.js';
import { parseCertificate } from '../../src/lib/x509/certificate.js';
import { loadCertificateAuthority } from '../../src/lib/x509/certificate-authority.js';
import { DSTACK_OID } from '../../src/lib/x509/oids.js';
import { certificatePem } from '../../src/lib/x509/pem.js';
import { issueRaClient } from '../../src/lib/x509/profiles.js';
import { issueTempCa } from '../../src/lib/x509/profiles.js';
import { defaultValidity } from '../../src/lib/x509/validity.js';

it('issues what the guest agent issues: the same issuer, key, validity, evidence and usage', async () => {
  const [caKey, key] = [1, 2].map((fill) => new P256Key(new Uint8Array(32).fill(fill))) as [P256Key, P256Key];
  const validity = defaultValidity(Date.now() / 1000);
  const request = { spki: key.spki, attestation: Uint8Array.of(1, 2, 3), validity };
  const tempCaCert = certificatePem(issueTempCa(caKey, validity));
  const pem = await issueClientCertificate(request, { tempCaCert, tempCaKey: p256KeyToPem(caKey), caCert: '' });

  const issued = new X509Certificate(pem);
  expect(issued.verify(new X509Certificate(tempCaCert).publicKey)).toBe(true);
  const [theirs, ours] = [issued.raw, issueRaClient(request, loadCertificateAuthority(tempCaCert, caKey))].map(
    (der) => {
      const { issuerRaw, spki, notBefore, notAfter, extensions } = parseCertificate(Uint8Array.from(der));
      const evidence = extensions.get(DSTACK_OID.attestation);
      const names = [...extensions].map(([oid, { critical }]) => ({ oid, critical }));
      return { issuerRaw: Buffer.from(issuerRaw), spki: Buffer.from(spki), notBefore, notAfter, evidence, names };
    },
  );
  expect(theirs).toEqual(ours);
});
