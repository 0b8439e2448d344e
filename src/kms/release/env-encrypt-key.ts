import { BoundedMap } from '../../lib/async/bounded-map.ts';
import { SIGNED_MESSAGE_PREFIX, signMessage, timestamped } from '../../lib/crypto/sign-message.ts';
import { uint32, uint64 } from '../../lib/encoding/bytes.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import { diagnosed } from '../../lib/errors/diagnostic.ts';
import { invalidArgument } from '../../lib/errors/service-error.ts';
import type { AppAuthorizer, KeyEpochs } from '../authorization/app-authorizer.ts';
import { explainOutage } from '../authorization/denial.ts';
import type { Keyring } from '../keys/keyring.ts';
import type { SelfAuthorization } from '../self/self-authorization.ts';
import { applicationRoot } from '../epochs/grant-epochs.ts';
import { writeLeakNotice } from '../epochs/app-leak.ts';
import type { AppRecord } from '../keys/stored-epochs.ts';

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
  /** Its root or its app epoch has leaked. */
  readonly leaked?: true;
  /** A peer has given no valid answer. */
  readonly uncompared?: true;
}

/** The same for sealed environments, the format since dstack 0.6.4. */
export interface SealedEnvKey extends Omit<EnvEncryptKey, 'signatureV1'>, KeyEpochs {
  /** For other replicas, after a leak of the application's keys. */
  readonly leakNotice?: Uint8Array;
  /** A peer has served a later app epoch. */
  readonly superseded?: true;
}

type Records = Readonly<{ own: AppRecord; ofPeers: AppRecord; isUncompared: boolean }>;

export interface EnvEncryptKeyDependencies {
  readonly self: SelfAuthorization;
  readonly authorizer: Pick<AppAuthorizer, 'appEpoch' | 'appRootEpoch'>;
  readonly keyring: Keyring;
  /** This KMS's record of an application, and the part of its peers' records that binds it. */
  readonly recordsOf: (appId: string) => Promise<Records>;
  /** Unix seconds. */
  readonly clock: () => number;
}

/** Upstream's auth service gives the same answer in both cases. */
const NO_EPOCH = 'the policy gave no epoch for this application: it is not registered, or the policy is unavailable';
const NO_LEGACY_KEY =
  'epoch-aware applications must use GetSealedEnvPubKey: its app epoch was raised, so upgrade its OS image to upstream dstack 0.6.4 or later, and seal without --legacy';
const REMEMBERED_APPS = { capacity: 1024, maxKeyLength: 24 };

/** GetAppEnvEncryptPubKey and GetSealedEnvPubKey, open to everybody (spec/key-release.md section 3.2). */
export class EnvEncryptKeys {
  readonly #dependencies: EnvEncryptKeyDependencies;
  /** Cached because the signature without timestamp never changes, and anybody may request any application's. */
  readonly #signatures = new BoundedMap<Uint8Array>(REMEMBERED_APPS);

  constructor(dependencies: EnvEncryptKeyDependencies) {
    this.#dependencies = dependencies;
  }

  /**
   * @throws ServiceError INVALID_ARGUMENT unless `appId` is 20 bytes of an application with its first keys, INTERNAL_ERROR
   *   when this KMS is no longer allowed, RESOURCE_EXHAUSTED when `sender` asks too often; PolicyError BACKEND_…;
   *   AppraisalError KEYS_LEAKED if the application stays on a compromised root, or the policy marks its root as leaked
   */
  async get(appId: Uint8Array, sender: string, shownRoot?: number): Promise<EnvEncryptKey> {
    const { rootEpoch, appEpoch, isRootMarked } = await this.#epochs(appId, sender, shownRoot);
    if (isRootMarked) throw noSealingKey(`root epoch ${rootEpoch}`);
    const { ofPeers, isUncompared } = await this.#dependencies.recordsOf(hex(appId));
    if (appEpoch > 0 || ofPeers.appEpoch > 0 || ofPeers.leak) throw invalidArgument(NO_LEGACY_KEY);
    const { deriver, k256 } = this.#dependencies.keyring.at(rootEpoch);
    const { publicKey } = deriver.environment(appId, 0);
    const prefix = SIGNED_MESSAGE_PREFIX.envEncryptKey;
    const timestamp = BigInt(Math.floor(this.#dependencies.clock()));
    return {
      publicKey,
      signature: this.#signatures.getOrCreate(Buffer.concat([appId, uint32(rootEpoch)]).toString('latin1'), () =>
        signMessage(k256, prefix, appId, publicKey),
      ),
      timestamp,
      signatureV1: signMessage(k256, prefix, appId, timestamped(timestamp, publicKey)),
      ...this.#warnings(rootEpoch, isUncompared),
    };
  }

  /**
   * @param wantedEpoch missing for the current app epoch
   * @throws as `get`, but for applications with any keys, and not for a marked root; ServiceError INVALID_ARGUMENT for a future app epoch;
   *   AppraisalError KEYS_LEAKED for an earlier one that is compromised
   */
  async getSealed(appId: Uint8Array, sender: string, shownRoot?: number, wantedEpoch?: number): Promise<SealedEnvKey> {
    const { rootEpoch, appEpoch: current, isRootMarked } = await this.#epochs(appId, sender, shownRoot);
    const appEpoch = wantedEpoch ?? current;
    if (appEpoch > current) throw invalidArgument(`app epoch ${appEpoch} is beyond the current app epoch ${current}`);
    const { keyring, recordsOf } = this.#dependencies;
    const { own, ofPeers, isUncompared } = await recordsOf(hex(appId));
    const hasAppLeaked = [own, ofPeers].some(({ leak }) => leak !== undefined && appEpoch <= leak.appEpoch);
    const isHistorical = appEpoch < current;
    if (isHistorical && hasAppLeaked) throw noSealingKey(`app epoch ${appEpoch}`);
    const { deriver, k256 } = keyring.at(rootEpoch);
    const { publicKey } = deriver.sealedEnvironment(appId, appEpoch);
    const timestamp = BigInt(Math.floor(this.#dependencies.clock()));
    const message = Buffer.concat([uint32(rootEpoch), uint32(appEpoch), publicKey, uint64(timestamp)]);
    const prefix = SIGNED_MESSAGE_PREFIX[isHistorical ? 'historicalSealedEnvKey' : 'sealedEnvKey'];
    const signature = signMessage(k256, prefix, appId, message);
    return {
      publicKey,
      signature,
      timestamp,
      rootEpoch,
      appEpoch,
      ...(own.leak && { leakNotice: writeLeakNotice(own.leak, keyring.current, signature) }),
      ...(current < ofPeers.appEpoch && { superseded: true }),
      ...this.#warnings(rootEpoch, isUncompared, hasAppLeaked || isRootMarked),
    };
  }

  async #epochs(
    appId: Uint8Array,
    sender: string,
    shownRoot = Infinity,
  ): Promise<KeyEpochs & { readonly isRootMarked: boolean }> {
    const { self, authorizer, keyring } = this.#dependencies;
    await self.checkRecent();
    if (appId.length !== 20) throw invalidArgument('app_id must be 20 bytes');
    const [appEpoch, stay] = await Promise.all([
      authorizer.appEpoch(hex(appId), sender),
      shownRoot < keyring.currentEpoch ? authorizer.appRootEpoch(hex(appId), sender) : undefined,
    ]).catch(explainOutage(NO_EPOCH));
    const rootEpoch = applicationRoot(keyring.currentEpoch, shownRoot, stay);
    if (rootEpoch < keyring.firstSafeEpoch(keyring.currentEpoch)) throw noSealingKey(`root epoch ${rootEpoch}`);
    return { rootEpoch, appEpoch, isRootMarked: rootEpoch <= ((await self.leakedRootEpoch()) ?? -1) };
  }

  /**
   * A compromised key is still given while this KMS takes it for the current one, because agents and replicas read
   * epochs from it.
   */
  #warnings(
    rootEpoch: number,
    isUncompared: boolean,
    isKnownLeaked = false,
  ): Pick<EnvEncryptKey, 'leaked' | 'uncompared'> {
    const hasLeaked = isKnownLeaked || rootEpoch < this.#dependencies.keyring.firstSafeEpoch();
    return { ...(hasLeaked && { leaked: true }), ...(isUncompared && { uncompared: true }) };
  }
}

/** Upstream's tools ignore the field `leaked`, and would seal secrets to a compromised key. */
function noSealingKey(epoch: string): AppraisalError {
  return new AppraisalError(
    'KEYS_LEAKED',
    diagnosed(`${epoch} has leaked, so it has no sealing key`, 'SEALING_KEY_LEAKED'),
  );
}
