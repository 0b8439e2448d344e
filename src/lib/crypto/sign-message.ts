import { hex } from '../encoding/hex.ts';
import { keccak256 } from './keccak.ts';
import { KeyMaterialError } from './key-error.ts';
import { recoverSecp256k1, secp256k1PublicKey, signSecp256k1Recoverable } from './secp256k1.ts';
import { uint64 } from '../encoding/bytes.ts';

/**
 * A secp256k1 signing key of a KMS or an app. The private value is behind a getter, so that loggers and serializers do
 * not find it.
 */
export class K256Key {
  readonly #scalar: Uint8Array;
  /** 33 bytes, compressed. */
  readonly publicKey: Uint8Array;

  /** @param scalar 32 bytes. @throws KeyMaterialError PRIVATE_KEY_INVALID */
  constructor(scalar: Uint8Array) {
    this.publicKey = secp256k1PublicKey(scalar);
    this.#scalar = scalar;
  }

  /** 32 bytes. */
  get scalar(): Uint8Array {
    return this.#scalar;
  }
}

/** Prefixes of what a KMS signs with its secp256k1 root (spec/key-release.md section 3). */
export const SIGNED_MESSAGE_PREFIX = {
  issuedKey: 'dstack-kms-issued',
  /** Of application epochs after 0. */
  issuedKeyOfEpoch: 'dstack-kms-issued-v2',
  envEncryptKey: 'dstack-env-encrypt-pubkey',
  sealedEnvKey: 'dstack-sealed-env-pubkey-v1',
  /** Of an earlier app epoch than the current one. */
  historicalSealedEnvKey: 'dstack-sealed-env-pubkey-historical-v1',
  identityCa: 'dstack-identity-ca-v1',
} as const;

/** Keccak-256(prefix ‖ ":" ‖ appId ‖ message), 32 bytes (spec/key-release.md section 3.2). */
export function messageDigest(prefix: string, appId: Uint8Array, message: Uint8Array): Uint8Array {
  return keccak256(Buffer.concat([Buffer.from(`${prefix}:`, 'utf8'), appId, message]));
}

/** u64 big-endian unix seconds ‖ message. @throws RangeError for a timestamp outside 64 bits */
export function timestamped(timestamp: number | bigint, message: Uint8Array): Uint8Array {
  return Buffer.concat([uint64(timestamp), message]);
}

/** 65-byte recoverable signature over `messageDigest`. `appId` is 20 bytes. @throws KeyMaterialError */
export function signMessage(key: K256Key, prefix: string, appId: Uint8Array, message: Uint8Array): Uint8Array {
  return signChecked(key, messageDigest(prefix, appId, message));
}

/** Keccak-256(purpose ‖ ":" ‖ lower-case hex of publicKey), 32 bytes (spec/key-release.md section 4.1). */
export function purposeDigest(purpose: string, publicKey: Uint8Array): Uint8Array {
  return keccak256(Buffer.from(`${purpose}:${hex(publicKey)}`, 'utf8'));
}

/**
 * 65-byte recoverable signature of an app's key (its 32-byte scalar) over a derived public key and its purpose.
 * @throws KeyMaterialError PRIVATE_KEY_INVALID
 */
export function signPurpose(appKey: Uint8Array, purpose: string, publicKey: Uint8Array): Uint8Array {
  return signSecp256k1Recoverable(purposeDigest(purpose, publicKey), appKey);
}

/**
 * Verifies a root's signature before returning it. Nonces are deterministic, so a correct signature and a miscalculated
 * one over the same digest would together reveal the key.
 */
function signChecked(key: K256Key, digest: Uint8Array): Uint8Array {
  const signature = signSecp256k1Recoverable(digest, key.scalar);
  if (!Buffer.from(recoverSecp256k1(signature, digest)).equals(key.publicKey)) {
    throw new KeyMaterialError('SIGNATURE_SELF_CHECK_FAILED', 'a signature just made does not verify');
  }
  return signature;
}
