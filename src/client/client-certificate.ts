import { webcrypto } from 'node:crypto';
import { octetString } from '../lib/encoding/der-write.js';
import { decodePem } from '../lib/encoding/pem.js';
import type { TempCa } from './temp-ca-certificate.js';
import { DSTACK_OID } from '../lib/x509/oids.js';
import type { RaClientCertificate } from '../lib/x509/profiles.js';

const P256 = { name: 'ECDSA', namedCurve: 'P-256' };

/**
 * Issues the certificate that a program shows to the KMS: evidence bound to its key, under the temporary CA of the KMS
 * (notes/kms.md section 5). PEM.
 */
export async function issueClientCertificate(
  { spki, attestation, validity, proof }: RaClientCertificate,
  { tempCaCert, tempCaKey }: TempCa,
): Promise<string> {
  // @peculiar/x509 needs the polyfill. Both are loaded only here, since they take 20 MB.
  await import('reflect-metadata');
  const x509 = await import('@peculiar/x509');
  const [pkcs8 = new Uint8Array()] = decodePem(tempCaKey, 'PRIVATE KEY', 1);
  const signingKey = await webcrypto.subtle.importKey('pkcs8', Uint8Array.from(pkcs8), P256, false, ['sign']);
  const issuer = new x509.X509Certificate(tempCaCert);
  const keyId = issuer.getExtension(x509.SubjectKeyIdentifierExtension)?.keyId;
  const certificate = await x509.X509CertificateGenerator.create({
    subject: 'CN=RA-TLS client',
    issuer: issuer.subjectName,
    publicKey: new x509.PublicKey(Uint8Array.from(spki)),
    signingKey,
    signingAlgorithm: { name: 'ECDSA', hash: 'SHA-256' },
    notBefore: new Date(validity.notBefore * 1000),
    notAfter: new Date(validity.notAfter * 1000),
    extensions: [
      ...(keyId === undefined ? [] : [new x509.AuthorityKeyIdentifierExtension(keyId)]),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
      new x509.Extension(DSTACK_OID.attestation, false, Uint8Array.from(octetString(attestation))),
      ...(proof ? [new x509.Extension(DSTACK_OID.proof, false, Uint8Array.from(octetString(proof)))] : []),
    ],
  });
  return certificate.toString('pem');
}
