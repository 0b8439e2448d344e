import { BoundedMap } from '../../lib/async/bounded-map.ts';
import { HKDF_SALT, hkdfSha256 } from '../../lib/crypto/hkdf.ts';
import {
  makeProof,
  type ProofClaims,
  type ProofEpochs,
  type ProofKey,
  proofKeyOf,
} from '../../lib/crypto/key-proof.ts';
import { dhSecret, type P256Key, p256ChildKey } from '../../lib/crypto/p256.ts';
import { uint32, uint64 } from '../../lib/encoding/bytes.ts';
import { K256Key, SIGNED_MESSAGE_PREFIX, signMessage } from '../../lib/crypto/sign-message.ts';
import { x25519PublicKey } from '../../lib/crypto/x25519.ts';
import type { RootEpoch } from './root-keys.ts';

const APP_KEY = Buffer.from('app-key');
const APP_CA = Buffer.from('app-ca');
const DISK = Buffer.from('app-disk-crypt-key');
const ENVIRONMENT = Buffer.from('env-encrypt-key');

const EPOCH = Buffer.from('app-epoch-v1:');

/** Applications whose derived keys are cached; about 1 KiB each. The key is application id and epoch. */
const CACHED_APPS = { capacity: 1024, maxKeyLength: 24 };
/** Instances whose disk keys are cached. The key is application id, epoch and instance id. */
const CACHED_DISKS = { capacity: 4096, maxKeyLength: 44 };
/** Certificates whose proofs are cached. The key is application id, both epochs, the end and the report data. */
const CACHED_PROOFS = { capacity: 1024, maxKeyLength: 100 };

export interface X25519Pair {
  /** 32 bytes, stored unclamped; X25519 clamps on use. */
  readonly secret: Uint8Array;
  /** 32 bytes. */
  readonly publicKey: Uint8Array;
}

interface DerivedApp {
  readonly k256: K256Key;
  /** The root key's signature over application id and key, 65 bytes. */
  readonly signature: Uint8Array;
  readonly environment: X25519Pair;
  readonly sealedEnvironment: X25519Pair;
}

/**
 * Derives all keys of an application from the root keys of an epoch, the application id (spec/key-release.md section 3.1) and the
 * application epoch, the generation of its keys (spec/key-release.md section 2). Ids must have 20 bytes: the derivation contexts
 * have no separators, so with another length two applications could share a key. Callers check that; this class refuses
 * other lengths as well.
 */
export class AppKeyDeriver {
  readonly #roots: Pick<RootEpoch, 'rootCaKey' | 'k256'>;
  readonly #apps = new BoundedMap<DerivedApp>(CACHED_APPS);
  readonly #disks = new BoundedMap<Uint8Array>(CACHED_DISKS);
  readonly #proofs = new BoundedMap<Uint8Array>(CACHED_PROOFS);

  constructor(roots: Pick<RootEpoch, 'rootCaKey' | 'k256'>) {
    this.#roots = roots;
  }

  /**
   * secp256k1 key of the application and the root's 65-byte signature over it.
   * @throws RangeError unless `appId` is 20 bytes
   */
  k256(appId: Uint8Array, appEpoch: number): { readonly key: K256Key; readonly signature: Uint8Array } {
    const { k256, signature } = this.#app(appId, appEpoch);
    return { key: k256, signature };
  }

  /** Key pair for encrypted environment variables. @throws RangeError unless `appId` is 20 bytes */
  environment(appId: Uint8Array, appEpoch: number): X25519Pair {
    return this.#app(appId, appEpoch).environment;
  }

  /** Key pair for sealed ones, the format since dstack 0.6.4. @throws RangeError unless `appId` is 20 bytes */
  sealedEnvironment(appId: Uint8Array, appEpoch: number): X25519Pair {
    return this.#app(appId, appEpoch).sealedEnvironment;
  }

  /** Disk key, 32 bytes; `instanceId` is 20 bytes or empty. @throws RangeError for other lengths */
  disk(appId: Uint8Array, appEpoch: number, instanceId: Uint8Array): Uint8Array {
    requireAppId(appId);
    if (instanceId.length !== 0 && instanceId.length !== 20)
      throw new RangeError('instance id must be 20 bytes or empty');
    const key = Buffer.concat([appId, uint32(appEpoch), instanceId]).toString('latin1');
    return this.#disks.getOrCreate(key, () =>
      dhSecret(this.#roots.rootCaKey.scalar, [appId, instanceId, DISK, ofEpoch(appEpoch)]),
    );
  }

  /** The application's certificate authority. @throws RangeError unless `appId` is 20 bytes */
  appCa(appId: Uint8Array, appEpoch: number): P256Key {
    requireAppId(appId);
    return p256ChildKey(this.#roots.rootCaKey.scalar, [appId, APP_CA, ofEpoch(appEpoch)]);
  }

  /**
   * The key of the application's proofs. It is not cached, because a stranger can name any epoch.
   * @param epochs that of this root, and the application's
   * @throws RangeError unless `appId` is 20 bytes
   */
  proofKey(appId: Uint8Array, epochs: ProofEpochs): ProofKey {
    return deriveProofKey(this.#roots.k256.scalar, appId, epochs);
  }

  /**
   * The one proof that is right for these claims and this evidence. Every call of a connection repeats it.
   * @throws RangeError unless `appId` is 20 bytes
   */
  proof(appId: Uint8Array, claims: ProofClaims, reportData: Uint8Array): Uint8Array {
    requireAppId(appId);
    const { rootEpoch, appEpoch, end } = claims;
    const key = Buffer.concat([appId, uint32(rootEpoch), uint32(appEpoch), uint64(end), reportData]).toString('latin1');
    // The copy lets go of the pool that Node has cut the bytes from.
    return this.#proofs.getOrCreate(key, () =>
      Uint8Array.from(makeProof(this.proofKey(appId, claims), reportData, end)),
    );
  }

  #app(appId: Uint8Array, appEpoch: number): DerivedApp {
    requireAppId(appId);
    const key = Buffer.concat([appId, uint32(appEpoch)]).toString('latin1');
    return this.#apps.getOrCreate(key, () => this.#derive(appId, appEpoch));
  }

  #derive(appId: Uint8Array, appEpoch: number): DerivedApp {
    const { rootCaKey, k256: root } = this.#roots;
    const epoch = ofEpoch(appEpoch);
    const k256 = new K256Key(k256Scalar(root.scalar, appId, appEpoch));
    return {
      k256,
      signature:
        appEpoch === 0
          ? signMessage(root, SIGNED_MESSAGE_PREFIX.issuedKey, appId, k256.publicKey)
          : signMessage(
              root,
              SIGNED_MESSAGE_PREFIX.issuedKeyOfEpoch,
              appId,
              Buffer.concat([uint32(appEpoch), k256.publicKey]),
            ),
      environment: x25519Pair(dhSecret(rootCaKey.scalar, [appId, ENVIRONMENT, epoch])),
      sealedEnvironment: x25519Pair(hkdfSha256(rootCaKey.scalar, [appId, epoch], HKDF_SALT.sealedEnv)),
    };
  }
}

/**
 * As `AppKeyDeriver.proofKey`, for a process without the binding of secp256k1.
 * @param root the private value of the secp256k1 root key
 */
export function deriveProofKey(root: Uint8Array, appId: Uint8Array, epochs: ProofEpochs): ProofKey {
  requireAppId(appId);
  return proofKeyOf(k256Scalar(root, appId, epochs.appEpoch), epochs);
}

function k256Scalar(root: Uint8Array, appId: Uint8Array, appEpoch: number): Uint8Array {
  return hkdfSha256(root, [appId, APP_KEY, ofEpoch(appEpoch)]);
}

/** Ends the context of every derivation; empty for the first keys, which are older than epochs. */
function ofEpoch(appEpoch: number): Uint8Array {
  return appEpoch === 0 ? new Uint8Array() : Buffer.concat([EPOCH, uint32(appEpoch)]);
}

function x25519Pair(secret: Uint8Array): X25519Pair {
  return { secret, publicKey: x25519PublicKey(secret) };
}

function requireAppId(appId: Uint8Array): void {
  if (appId.length !== 20) throw new RangeError('application id must be 20 bytes');
}
