import { BoundedMap } from '../lib/async/bounded-map.js';
import { SIGNED_MESSAGE_PREFIX, signMessage, signTimestampedMessage } from '../lib/crypto/sign-message.js';
import { uint32 } from '../lib/encoding/bytes.js';
import { hex } from '../lib/encoding/hex.js';
import { invalidArgument } from '../lib/errors/service-error.js';
import type { AppAuthorizer, KeyEpochs } from './app-authorizer.js';
import { explainOutage } from './denial.js';
import type { Keyring } from './keyring.js';
import type { SelfAuthorization } from './self-authorization.js';

/** The public key that an application's environment variables are encrypted to, signed by the root. */
export interface EnvEncryptKey {
  /** X25519, 32 bytes. */
  readonly publicKey: Uint8Array;
  /** 65 bytes. */
  readonly signature: Uint8Array;
  /** Unix seconds. */
  readonly timestamp: bigint;
  /** Signature that also covers `timestamp`, 65 bytes. */
  readonly signatureV1: Uint8Array;
}

/** The same for sealed environments, the format since dstack 0.6.4. */
export interface SealedEnvKey extends Omit<EnvEncryptKey, 'signatureV1'>, KeyEpochs {}

export interface EnvEncryptKeyDependencies {
  readonly self: SelfAuthorization;
  readonly authorizer: Pick<AppAuthorizer, 'appEpoch'>;
  readonly keyring: Keyring;
  /** Unix seconds. */
  readonly clock: () => number;
}

/** Upstream's auth service gives the same answer in both cases. */
const NO_EPOCH = 'the policy gave no epoch for this application: it is not registered, or the policy is unavailable';
const REMEMBERED_APPS = { capacity: 1024, maxKeyLength: 20 };

/** GetAppEnvEncryptPubKey and GetSealedEnvPubKey, open to everybody (spec/kms.md section 13.3, spec/epochs.md section 6.3). */
export class EnvEncryptKeys {
  readonly #dependencies: EnvEncryptKeyDependencies;
  /** Cached because the signature without timestamp never changes, and anybody may request any application's. */
  readonly #signatures = new BoundedMap<Uint8Array>(REMEMBERED_APPS);

  constructor(dependencies: EnvEncryptKeyDependencies) {
    this.#dependencies = dependencies;
  }

  /**
   * @throws ServiceError INVALID_ARGUMENT unless `appId` is 20 bytes of an application with its first keys, INTERNAL_ERROR
   *   when this KMS is no longer allowed, RESOURCE_EXHAUSTED when `sender` asks too often; PolicyError BACKEND_…
   */
  async get(appId: Uint8Array, sender: string): Promise<EnvEncryptKey> {
    if ((await this.#appEpoch(appId, sender)) !== 0)
      throw invalidArgument('epoch-aware applications must use GetSealedEnvPubKey');
    const { deriver, k256 } = this.#dependencies.keyring.current;
    const { publicKey } = deriver.environment(appId, 0);
    const prefix = SIGNED_MESSAGE_PREFIX.envEncryptKey;
    const timestamp = this.#now();
    return {
      publicKey,
      signature: this.#signatures.getOrCreate(Buffer.from(appId).toString('latin1'), () =>
        signMessage(k256, prefix, appId, publicKey),
      ),
      timestamp,
      signatureV1: signTimestampedMessage(k256, prefix, appId, timestamp, publicKey),
    };
  }

  /** @throws as `get`, but for applications with any keys */
  async getSealed(appId: Uint8Array, sender: string): Promise<SealedEnvKey> {
    const appEpoch = await this.#appEpoch(appId, sender);
    const { current, currentEpoch: rootEpoch } = this.#dependencies.keyring;
    const { publicKey } = current.deriver.sealedEnvironment(appId, appEpoch);
    const timestamp = this.#now();
    const time = Buffer.alloc(8);
    time.writeBigUInt64BE(timestamp);
    const message = Buffer.concat([uint32(rootEpoch), uint32(appEpoch), publicKey, time]);
    const signature = signMessage(current.k256, SIGNED_MESSAGE_PREFIX.sealedEnvKey, appId, message);
    return { publicKey, signature, timestamp, rootEpoch, appEpoch };
  }

  async #appEpoch(appId: Uint8Array, sender: string): Promise<number> {
    const { self, authorizer } = this.#dependencies;
    await self.checkRecent();
    if (appId.length !== 20) throw invalidArgument('app_id must be 20 bytes');
    return authorizer.appEpoch(hex(appId), sender).catch(explainOutage(NO_EPOCH));
  }

  #now(): bigint {
    return BigInt(Math.floor(this.#dependencies.clock()));
  }
}
