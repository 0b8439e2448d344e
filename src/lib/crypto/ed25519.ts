import { createPublicKey, sign, verify } from 'node:crypto';
import { ed25519 } from '@noble/curves/ed25519.js';
import { KeyMaterialError } from './key-error.ts';
import { rawPrivateKey, rawPublicKeyOf } from './raw-private-key.ts';

/** An Ed25519 key pair with its key object kept: importing costs as much as signing. */
export interface Ed25519Key {
  /** 32 bytes. */
  readonly publicKey: Uint8Array;
  /** 64-byte signature (RFC 8032) over `message`. */
  sign(message: Uint8Array): Uint8Array;
}

/** The key pair of a 32-byte seed. @throws KeyMaterialError PRIVATE_KEY_INVALID */
export function ed25519Key(seed: Uint8Array): Ed25519Key {
  if (seed.length !== 32) throw new KeyMaterialError('PRIVATE_KEY_INVALID', 'an Ed25519 seed is 32 bytes');
  const privateKey = rawPrivateKey('Ed25519', seed);
  return { publicKey: rawPublicKeyOf(privateKey), sign: (message) => sign(null, message, privateKey) };
}

/**
 * True when `signature` (64 bytes) over `message` verifies under `publicKey` (32 bytes).
 * @throws KeyMaterialError PUBLIC_KEY_INVALID (length, or no point of the curve), SIGNATURE_MALFORMED (length)
 */
export function verifyEd25519(signature: Uint8Array, message: Uint8Array, publicKey: Uint8Array): boolean {
  if (publicKey.length !== 32) throw new KeyMaterialError('PUBLIC_KEY_INVALID', 'invalid public key');
  if (signature.length !== 64) throw new KeyMaterialError('SIGNATURE_MALFORMED', 'signature error');
  const x = Buffer.from(publicKey).toString('base64url');
  const key = createPublicKey({ format: 'jwk', key: { kty: 'OKP', crv: 'Ed25519', x } });
  if (verify(null, message, key, signature)) return true;
  // OpenSSL also returns false for a key that is not a point. Only then is the costly check needed.
  assertPoint(publicKey);
  return false;
}

/** False also for points of small order: anybody can sign for them. */
export function isEd25519PublicKey(bytes: Uint8Array): boolean {
  try {
    return !ed25519.Point.fromBytes(bytes).isSmallOrder();
  } catch {
    return false;
  }
}

/** y is taken modulo p, as the decompression of RFC 8032's reference and of deployed verifiers does. */
function assertPoint(publicKey: Uint8Array): void {
  try {
    ed25519.Point.fromBytes(publicKey, true);
  } catch (cause) {
    throw new KeyMaterialError('PUBLIC_KEY_INVALID', 'Cannot decompress Edwards point', { cause });
  }
}
