import { BoundedMap } from '../lib/async/bounded-map.ts';
import { ed25519Key } from '../lib/crypto/ed25519.ts';
import { HKDF_SALT, hkdfSha256 } from '../lib/crypto/hkdf.ts';
import { keccak256 } from '../lib/crypto/keccak.ts';
import { isSecp256k1Scalar, secp256k1PublicKey, signSecp256k1Recoverable } from '../lib/crypto/secp256k1.ts';
import { uint32 } from '../lib/encoding/bytes.ts';
import { invalidArgument } from '../lib/errors/service-error.ts';
import type { AppKeys } from '../client/app-keys.ts';
import type { KeyAlgorithm } from './key-algorithm.ts';

export interface DomainKeyRequest {
  readonly domain: string;
  readonly algorithm: string;
  /** null for the epochs this instance started with. */
  readonly rootEpoch: number | null;
  readonly appEpoch: number | null;
}

/** The answer of GetKey in the newer guest API (spec/key-release.md section 4.2). */
export interface DomainKey {
  /** 32 bytes: a secp256k1 scalar or an Ed25519 seed. */
  readonly key: Uint8Array;
  /** 33 bytes compressed for secp256k1, 32 bytes for Ed25519. */
  readonly publicKey: Uint8Array;
  /**
   * The application key's signature over the claim (65 bytes), then the KMS root's over the application key (65 bytes,
   * or empty).
   */
  readonly signatureChain: readonly [Uint8Array, Uint8Array];
  readonly rootEpoch: number;
  readonly appEpoch: number;
}

export interface DomainKeyDeriver {
  /** @throws ServiceError INVALID_ARGUMENT for an algorithm or an epoch there is no key of */
  getKey(request: DomainKeyRequest): DomainKey;
}

/** Cached answers: they never change, and signing costs ten times the rest of the call. */
const CACHED_KEYS = { capacity: 1024, maxKeyLength: 544 };

/** Derives the keys of one application. Domain and algorithm both change the key, and both are signed with it. */
export function createDomainKeyDeriver({
  k256Key,
  k256Signature,
  rootEpoch: heldRoot = 0,
  appEpoch: heldApp = 0,
}: Pick<AppKeys, 'k256Key' | 'k256Signature' | 'rootEpoch' | 'appEpoch'>): DomainKeyDeriver {
  const cache = new BoundedMap<DomainKey>(CACHED_KEYS);
  const derive = (domain: string, algorithm: KeyAlgorithm): DomainKey => {
    const info = lengthPrefixed('dstack-guest-v1-key', algorithm, domain);
    const key = hkdfSha256(k256Key, [info], HKDF_SALT.guestV1);
    const publicKey = publicKeyOf(key, algorithm);
    const claim = keccak256(lengthPrefixed('dstack-guest-v1-key-claim', algorithm, domain, publicKey));
    const signatureChain = [signSecp256k1Recoverable(claim, k256Key), k256Signature] as const;
    return { key, publicKey, signatureChain, rootEpoch: heldRoot, appEpoch: heldApp };
  };
  return {
    getKey({ domain, algorithm, rootEpoch, appEpoch }) {
      checkEpoch('root_epoch', rootEpoch, heldRoot);
      checkEpoch('app_epoch', appEpoch, heldApp);
      const parsed = exactAlgorithm(algorithm);
      return cache.getOrCreate(`${parsed}:${domain}`, () => derive(domain, parsed));
    },
  };
}

/** Unlike in the older guest API there is no default and no alias. */
function exactAlgorithm(name: string): KeyAlgorithm {
  if (name === 'secp256k1' || name === 'ed25519') return name;
  const use = 'use `secp256k1` or `ed25519`';
  throw invalidArgument(name === '' ? `algorithm is required, ${use}` : `unsupported algorithm \`${name}\`, ${use}`);
}

function checkEpoch(field: string, wanted: number | null, held: number): void {
  if (wanted !== null && wanted !== held)
    throw invalidArgument(`${field} ${wanted} is not available: this instance has keys of ${field} ${held} only`);
}

function publicKeyOf(key: Uint8Array, algorithm: KeyAlgorithm): Uint8Array {
  if (algorithm === 'ed25519') return ed25519Key(key).publicKey;
  // Happens once in 2^128.
  if (!isSecp256k1Scalar(key)) throw invalidArgument('no secp256k1 key exists for this domain, use another one');
  return secp256k1PublicKey(key);
}

/** Each part behind its length as 32 bits, big-endian, so that no two lists of parts give the same bytes. */
function lengthPrefixed(...parts: readonly (string | Uint8Array)[]): Uint8Array {
  return Buffer.concat(
    parts.flatMap((part) => {
      const bytes = typeof part === 'string' ? Buffer.from(part, 'utf8') : part;
      return [uint32(bytes.length), bytes];
    }),
  );
}
