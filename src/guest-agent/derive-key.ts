import { BoundedMap } from '../lib/async/bounded-map.ts';
import { ed25519Key } from '../lib/crypto/ed25519.ts';
import { hkdfChildrenOf } from '../lib/crypto/hkdf.ts';
import { secp256k1PublicKey } from '../lib/crypto/secp256k1.ts';
import { signPurpose } from '../lib/crypto/sign-message.ts';
import type { AppKeys } from '../client/app-keys.ts';
import { type KeyAlgorithm, parseKeyAlgorithm } from './key-algorithm.ts';

export interface KeyRequest {
  readonly path: string;
  readonly purpose: string;
  readonly algorithm: string;
}

/** The answer of GetKey (spec/key-release.md section 4.1). */
export interface AppKey {
  /** 32 bytes: a secp256k1 scalar or an Ed25519 seed. */
  readonly key: Uint8Array;
  /**
   * The application key's signature over purpose and public key (65 bytes), then the KMS root's over the application
   * key (65 bytes, or empty).
   */
  readonly signatureChain: readonly [Uint8Array, Uint8Array];
}

export interface KeyDeriver {
  /**
   * @throws ServiceError INVALID_ARGUMENT for an unknown algorithm; KeyMaterialError when the derived value is no key
   *   (once in 2^128)
   */
  getKey(request: KeyRequest): AppKey;
}

/** Cached answers: they never change, and signing costs ten times the rest of the call. */
const CACHED_KEYS = { capacity: 1024, maxKeyLength: 544 };

/**
 * Derives the keys of one application. The same path gives the same 32 bytes for every algorithm and purpose, which
 * only change what is signed.
 */
export function createKeyDeriver({ k256Key, k256Signature }: Pick<AppKeys, 'k256Key' | 'k256Signature'>): KeyDeriver {
  const cache = new BoundedMap<AppKey>(CACHED_KEYS);
  const childKey = hkdfChildrenOf(k256Key);
  const derive = (path: string, purpose: string, algorithm: KeyAlgorithm): AppKey => {
    const key = childKey([Buffer.from(path, 'utf8')]);
    return { key, signatureChain: [signPurpose(k256Key, purpose, publicKeyOf(key, algorithm)), k256Signature] };
  };
  return {
    getKey({ path, purpose, algorithm }) {
      const parsed = parseKeyAlgorithm(algorithm === '' ? 'secp256k1' : algorithm);
      // Unambiguous for any texts, since the length of the path comes first.
      return cache.getOrCreate(`${parsed}:${path.length}:${path}:${purpose}`, () => derive(path, purpose, parsed));
    },
  };
}

/** 33 bytes compressed for secp256k1, 32 bytes for Ed25519. */
function publicKeyOf(key: Uint8Array, algorithm: KeyAlgorithm): Uint8Array {
  return algorithm === 'ed25519' ? ed25519Key(key).publicKey : secp256k1PublicKey(key);
}
