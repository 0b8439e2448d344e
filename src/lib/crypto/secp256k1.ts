import { isAllZero } from '../encoding/bytes.ts';
import { KeyMaterialError } from './key-error.ts';
import { privateSecp256k1, publicSecp256k1 } from './secp256k1-choice.ts';

/** True when `scalar` is 32 bytes of a number from 1 to n - 1. */
export function isSecp256k1Scalar(scalar: Uint8Array): boolean {
  return scalar.length === 32 && privateSecp256k1().privateKeyVerify(scalar);
}

/** 33-byte compressed public key. @throws KeyMaterialError PRIVATE_KEY_INVALID */
export function secp256k1PublicKey(scalar: Uint8Array): Uint8Array {
  assertScalar(scalar);
  return privateSecp256k1().publicKeyCreate(scalar, true);
}

/**
 * 65 bytes r ‖ s ‖ v over a 32-byte digest: v the bare recovery id (0 or 1), s low, the nonce of RFC 6979
 * with HMAC-SHA256 whatever made the digest (spec/key-release.md section 1).
 * @throws KeyMaterialError PRIVATE_KEY_INVALID, DIGEST_LENGTH_INVALID
 */
export function signSecp256k1Recoverable(digest: Uint8Array, scalar: Uint8Array): Uint8Array {
  assertScalar(scalar);
  assertDigest(digest);
  const { signature, recid } = privateSecp256k1().ecdsaSign(digest, scalar);
  const out = new Uint8Array(65);
  out.set(signature);
  out[64] = recid;
  return out;
}

/** The same signature without v: 64 bytes r ‖ s. @throws KeyMaterialError PRIVATE_KEY_INVALID, DIGEST_LENGTH_INVALID */
export function signSecp256k1(digest: Uint8Array, scalar: Uint8Array): Uint8Array {
  assertScalar(scalar);
  assertDigest(digest);
  return privateSecp256k1().ecdsaSign(digest, scalar).signature;
}

/**
 * True when `signature` (64 bytes r ‖ s) over the 32-byte digest verifies under `publicKey` (SEC1, 33 bytes compressed
 * or 65 uncompressed). False for a high s (notes/guest-agent.md section 6.8).
 * @throws KeyMaterialError PUBLIC_KEY_INVALID, SIGNATURE_MALFORMED (length, or r or s outside 1 to n - 1),
 *   DIGEST_LENGTH_INVALID
 */
export function verifySecp256k1(signature: Uint8Array, digest: Uint8Array, publicKey: Uint8Array): boolean {
  assertDigest(digest);
  const curve = publicSecp256k1();
  if (!isSec1(publicKey) || !curve.publicKeyVerify(publicKey))
    throw new KeyMaterialError('PUBLIC_KEY_INVALID', 'invalid public key');
  if (signature.length !== 64 || isAllZero(signature.subarray(0, 32)) || isAllZero(signature.subarray(32)))
    throw malformedSignature();
  try {
    return curve.ecdsaVerify(signature, digest, publicKey);
  } catch (cause) {
    // Key and lengths were checked above, so r or s is not below n.
    throw malformedSignature(cause);
  }
}

/**
 * 33-byte compressed public key that made `signature` (65 bytes r ‖ s ‖ v, v 0 to 3).
 * @throws KeyMaterialError SIGNATURE_MALFORMED, DIGEST_LENGTH_INVALID
 */
export function recoverSecp256k1(signature: Uint8Array, digest: Uint8Array): Uint8Array {
  assertDigest(digest);
  const recoveryId = signature[64];
  if (signature.length !== 65 || recoveryId === undefined || recoveryId > 3) throw malformedSignature();
  const curve = publicSecp256k1();
  try {
    return curve.ecdsaRecover(signature.subarray(0, 64), recoveryId, digest, true);
  } catch (cause) {
    throw malformedSignature(cause);
  }
}

function assertScalar(scalar: Uint8Array): void {
  if (!isSecp256k1Scalar(scalar)) throw new KeyMaterialError('PRIVATE_KEY_INVALID', 'not a secp256k1 private key');
}

function assertDigest(digest: Uint8Array): void {
  if (digest.length !== 32)
    throw new KeyMaterialError('DIGEST_LENGTH_INVALID', `a 32-byte digest is needed, not ${digest.length} bytes`);
}

/**
 * True for compressed and uncompressed keys. The library also accepts the hybrid form, which no current standard has.
 */
function isSec1(publicKey: Uint8Array): boolean {
  const tag = publicKey[0];
  return publicKey.length === 33 ? tag === 2 || tag === 3 : publicKey.length === 65 && tag === 4;
}

function malformedSignature(cause?: unknown): KeyMaterialError {
  return new KeyMaterialError('SIGNATURE_MALFORMED', 'signature error', { cause });
}
