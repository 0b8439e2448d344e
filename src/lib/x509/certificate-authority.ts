import { KeyMaterialError } from '../crypto/key-error.ts';
import type { P256Key } from '../crypto/p256.ts';
import { readDer, TAG } from '../encoding/der.ts';
import { ConfigError } from '../errors/config-error.ts';
import { parseCertificate } from './certificate.ts';
import { type CertificateIssuer, keyIdentifier } from './issue.ts';
import { type SubjectName, subjectNameDer } from './name.ts';
import { EXTENSION_OID, SIGNATURE_OID } from './oids.ts';
import { parsePemChain } from './pem.ts';
import type { CertificateSigner } from './signer.ts';

/** A CA: its certificate as text and everything needed to issue under it. */
export interface CertificateAuthority extends CertificateIssuer {
  /** PEM text of the certificate, as it was loaded or made. */
  readonly certificatePem: string;
  readonly key: P256Key;
}

/**
 * An issuer from a name and a key, for use before its own certificate exists (self-signed, or issued in the same step).
 */
export function issuerOf(subject: SubjectName, key: P256Key): CertificateIssuer {
  return { nameDer: subjectNameDer(subject), keyId: keyIdentifier(key.spki), signer: checkedSigner(key) };
}

/**
 * The CA of a PEM text with exactly one certificate and its key. Only its subject and key identifier matter for
 * issuing (notes/attestation.md section 9.3).
 * @param signerOf `uncheckedSigner` for the key of a single machine
 * @throws VerificationError for a certificate that cannot be read, ConfigError CONFIG_INVALID when the key is not the
 *   certificate's
 */
export function loadCertificateAuthority(
  certificatePem: string,
  key: P256Key,
  signerOf: (key: P256Key) => CertificateSigner = checkedSigner,
): CertificateAuthority {
  const certificate = parseCertificate(parsePemChain(certificatePem, 1)[0]);
  if (!Buffer.from(certificate.spki).equals(key.spki))
    throw new ConfigError('CONFIG_INVALID', 'CA certificate does not match private key');
  // Other tools compute the identifier differently, and validators compare it byte for byte.
  const stated = certificate.extensions.get(EXTENSION_OID.subjectKeyIdentifier);
  const keyId = stated === undefined ? keyIdentifier(key.spki) : readDer(stated.value, TAG.octetString).value;
  return { certificatePem, key, nameDer: certificate.subjectRaw, keyId, signer: signerOf(key) };
}

/** Signs with ECDSA-P256-SHA256. */
export function uncheckedSigner(key: P256Key): CertificateSigner {
  return { algorithmOid: SIGNATURE_OID.ecdsaWithSha256, sign: (tbs) => key.sign(tbs) };
}

/**
 * Signs with ECDSA-P256-SHA256 and verifies each signature before returning it: one that a hardware fault has changed
 * could reveal the key, here that of many machines (docs/design/key-release.md).
 */
export function checkedSigner(key: P256Key, sign = (tbs: Uint8Array): Uint8Array => key.sign(tbs)): CertificateSigner {
  return {
    algorithmOid: SIGNATURE_OID.ecdsaWithSha256,
    sign(tbs) {
      const signature = sign(tbs);
      if (key.verify(tbs, signature)) return signature;
      throw new KeyMaterialError('SIGNATURE_SELF_CHECK_FAILED', 'a signature just made does not verify');
    },
  };
}
