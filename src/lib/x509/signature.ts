import { constants, verify } from 'node:crypto';
import { type EcdsaHash, P256PublicKey } from '../crypto/p256-public-key.ts';
import { children, DerError, type DerNode, expectTag, oidText, readDer, TAG } from '../encoding/der.ts';
import { orNull } from '../errors/base.ts';
import { VerificationError } from '../errors/verification-error.ts';
import type { Signed } from './certificate.ts';
import { SIGNATURE_OID } from './oids.ts';
import { isSameKey, type VerifyingKey } from './verifying-key.ts';

/** RSASSA-PSS (RFC 8017 appendix A.2.3). */
const RSASSA_PSS = '1.2.840.113549.1.1.10';

const SHA384 = '2.16.840.1.101.3.4.2.2';
const MGF1 = '1.2.840.113549.1.1.8';
const SALT_LENGTH = 48;
const TRAILER_FIELD = 1;

interface Algorithm {
  /** Kind of key that makes such signatures, as node names it. */
  readonly keyType: 'ec' | 'rsa';
  readonly hash: EcdsaHash;
}

/**
 * Signature algorithms of certificates and revocation lists (RFC 5758, RFC 8017 appendix A.2.4), by object identifier.
 */
const ALGORITHMS: Readonly<Record<string, Algorithm>> = {
  [SIGNATURE_OID.ecdsaWithSha256]: { keyType: 'ec', hash: 'sha256' },
  [SIGNATURE_OID.ecdsaWithSha384]: { keyType: 'ec', hash: 'sha384' },
  [SIGNATURE_OID.rsaWithSha256]: { keyType: 'rsa', hash: 'sha256' },
  [SIGNATURE_OID.rsaWithSha384]: { keyType: 'rsa', hash: 'sha384' },
};

/**
 * True when `signature` is `key`'s over `tbs`: DER of ECDSA-Sig-Value, or RSASSA-PKCS1-v1_5. `key` is an RSA key only
 * if the caller allowed and imported one.
 * @param algorithm object identifier of ECDSA or RSA with SHA-256 or SHA-384
 * @throws VerificationError SIGNATURE_ALGORITHM_UNSUPPORTED for any other algorithm, or one that does not fit the kind
 *   of key
 */
export function verifySignature(key: VerifyingKey, algorithm: string, tbs: Uint8Array, signature: Uint8Array): boolean {
  const known = ALGORITHMS[algorithm];
  if (known === undefined || known.keyType !== key.asymmetricKeyType) {
    throw new VerificationError(
      'SIGNATURE_ALGORITHM_UNSUPPORTED',
      `signature algorithm ${algorithm} cannot be verified with the issuer's key`,
    );
  }
  if (key instanceof P256PublicKey) return key.verify(known.hash, tbs, { bytes: signature, encoding: 'der' });
  return verify(known.hash, tbs, known.keyType === 'ec' ? { key, dsaEncoding: 'der' } : key, signature);
}

/** Octets of salt in the only RSASSA-PSS parameters accepted (`isPssSha384`). */
const PSS_SALT_LENGTH = 48;

/** A valid signature stays valid for ever, so that of each parsed certificate or list is checked once. */
const signers = new WeakMap<Signed, VerifyingKey>();

/**
 * True when `key` signed the certificate or list, in any of the algorithms of `verifySignature` or RSASSA-PSS with SHA-384.
 * @throws VerificationError SIGNATURE_ALGORITHM_UNSUPPORTED
 */
export function isSignedBy(signed: Signed, key: VerifyingKey): boolean {
  const known = signers.get(signed);
  if (known !== undefined && isSameKey(known, key)) return true;
  if (!hasSignatureOf(signed, key)) return false;
  signers.set(signed, key);
  return true;
}

function hasSignatureOf(
  { signatureAlgorithmOid, signatureAlgorithmRaw, tbs, signature }: Signed,
  key: VerifyingKey,
): boolean {
  if (signatureAlgorithmOid !== RSASSA_PSS) return verifySignature(key, signatureAlgorithmOid, tbs, signature);
  if (key instanceof P256PublicKey || key.asymmetricKeyType !== 'rsa' || !isPssSha384(signatureAlgorithmRaw)) {
    throw new VerificationError(
      'SIGNATURE_ALGORITHM_UNSUPPORTED',
      'RSASSA-PSS with other parameters than SHA-384, or not of an RSA key',
    );
  }
  // OpenSSL would also accept a signature without its leading zeros (RFC 8017 section 8.1.2 step 1).
  if (signature.length !== Math.ceil((key.asymmetricKeyDetails?.modulusLength ?? 0) / 8)) return false;
  return verify(
    'sha384',
    tbs,
    { key, padding: constants.RSA_PKCS1_PSS_PADDING, saltLength: PSS_SALT_LENGTH },
    signature,
  );
}

/**
 * True for an AlgorithmIdentifier (DER) of RSASSA-PSS with SHA-384, MGF1 with SHA-384, 48 octets of salt and the only
 * trailer defined. TEE vendors use no other parameters (notes/attestation.md section 5.6), so any others give false, as
 * does malformed input.
 */
export function isPssSha384(algorithm: Uint8Array): boolean {
  const matches = orNull(DerError, () => {
    const [oid, parameters] = children(readDer(algorithm, TAG.sequence), 2);
    return oidText(oid) === RSASSA_PSS && parameters !== undefined && areSha384(parameters);
  });
  return matches === true;
}

/** The trailer field is often written although it has its default value. */
function areSha384(parameters: DerNode): boolean {
  const [hash, mask, salt, trailer] = children(expectTag(parameters, TAG.sequence), 4);
  const [mgf, maskHash] = children(readDer(expectTag(mask, 0xa1).value, TAG.sequence), 2);
  return (
    isSha384(readDer(expectTag(hash, 0xa0).value)) &&
    oidText(mgf) === MGF1 &&
    isSha384(maskHash) &&
    smallInteger(expectTag(salt, 0xa2)) === SALT_LENGTH &&
    (trailer === undefined || smallInteger(expectTag(trailer, 0xa3)) === TRAILER_FIELD)
  );
}

/** Accepts the parameter NULL, or none (RFC 4055 section 2.1 allows both). */
function isSha384(algorithm: DerNode | undefined): boolean {
  const [oid, parameter] = children(expectTag(algorithm, TAG.sequence), 2);
  return oidText(oid) === SHA384 && (parameter === undefined || expectTag(parameter, TAG.null).value.length === 0);
}

function smallInteger({ value }: DerNode): number | null {
  const { value: octets } = readDer(value, TAG.integer);
  return octets.length === 1 ? (octets[0] ?? null) : null;
}
