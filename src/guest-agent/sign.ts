import { createHash } from 'node:crypto';
import { type Ed25519Key, ed25519Key } from '../lib/crypto/ed25519.ts';
import { secp256k1PublicKey, signSecp256k1 } from '../lib/crypto/secp256k1.ts';
import { invalidArgument } from '../lib/errors/service-error.ts';
import type { AppKey, KeyDeriver } from './derive-key.ts';
import { type KeyAlgorithm, parseSignAlgorithm, type SignAlgorithm } from './key-algorithm.ts';

/** The answer of Sign (spec/key-release.md section 4.1). */
export interface SignedData {
  /** 64 bytes. */
  readonly signature: Uint8Array;
  /** The signature itself, then the signature chain of the signing key. */
  readonly signatureChain: readonly [Uint8Array, Uint8Array, Uint8Array];
  /** 33 bytes compressed for secp256k1, 32 bytes for Ed25519. */
  readonly publicKey: Uint8Array;
}

export interface AppSigner {
  /** @throws ServiceError INVALID_ARGUMENT (algorithm, digest length) */
  sign(algorithm: string, data: Uint8Array): SignedData;
  /** Public key of the signing key, as in `SignedData`. */
  publicKey(algorithm: KeyAlgorithm): Uint8Array;
}

/** Path and purpose of the existing agent's signing key, so that public keys already published stay valid. */
const SIGNING_KEY = { path: 'vms', purpose: 'signing' } as const;

/** Signs with the application's signing key, imported once: importing costs as much as signing. */
export function createAppSigner(keys: KeyDeriver): AppSigner {
  const secp = keys.getKey({ ...SIGNING_KEY, algorithm: 'secp256k1' });
  const edwards = keys.getKey({ ...SIGNING_KEY, algorithm: 'ed25519' });
  const edwardsKey = ed25519Key(edwards.key);
  const secpPublicKey = secp256k1PublicKey(secp.key);
  return {
    sign(name, data) {
      const algorithm = parseSignAlgorithm(name);
      const signature = signatureOf(algorithm, data, secp, edwardsKey);
      const [key, publicKey] = algorithm === 'ed25519' ? [edwards, edwardsKey.publicKey] : [secp, secpPublicKey];
      return { signature, signatureChain: [signature, ...key.signatureChain], publicKey };
    },
    publicKey: (algorithm) => (algorithm === 'ed25519' ? edwardsKey.publicKey : secpPublicKey),
  };
}

function signatureOf(algorithm: SignAlgorithm, data: Uint8Array, { key }: AppKey, edwardsKey: Ed25519Key): Uint8Array {
  switch (algorithm) {
    case 'ed25519':
      return edwardsKey.sign(data);
    case 'secp256k1':
      return signSecp256k1(createHash('sha256').update(data).digest(), key);
    case 'secp256k1_prehashed':
      if (data.length !== 32)
        throw invalidArgument(`Pre-hashed signing requires a 32-byte digest, but received ${data.length} bytes`);
      return signSecp256k1(data, key);
  }
}
