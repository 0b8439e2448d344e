import { type KeyObject, sign } from 'node:crypto';
import { SIGNATURE_OID } from '../../../src/lib/x509/oids.ts';
import type { CertificateSigner } from '../../../src/lib/x509/signer.ts';

/** Signs with ECDSA: SHA-256 on P-256, SHA-384 on P-384. */
export function ecdsaSigner(privateKey: KeyObject): CertificateSigner {
  return privateKey.asymmetricKeyDetails?.namedCurve === 'secp384r1'
    ? { algorithmOid: SIGNATURE_OID.ecdsaWithSha384, sign: (tbs) => sign('sha384', tbs, privateKey) }
    : { algorithmOid: SIGNATURE_OID.ecdsaWithSha256, sign: (tbs) => sign('sha256', tbs, privateKey) };
}
