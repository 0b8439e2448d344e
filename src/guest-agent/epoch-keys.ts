import { BoundedMap } from '../lib/async/bounded-map.ts';
import { perObject } from '../lib/async/per-object.ts';
import { Recent } from '../lib/async/recent.ts';
import { proofKeyOf } from '../lib/crypto/key-proof.ts';
import { invalidArgument } from '../lib/errors/service-error.ts';
import type { AppKeys } from '../client/app-keys.ts';
import { type Prove, proveWith } from '../client/prove.ts';
import { type AppKey, createKeyDeriver, type KeyRequest } from './derive-key.ts';
import { createDomainKeyDeriver, type DomainKey, type DomainKeyRequest } from './domain-key.ts';

export interface EpochPair {
  readonly rootEpoch: number;
  readonly appEpoch: number;
}

/** The keys of an application that change with its epochs. */
export interface EpochKeys extends Omit<AppKeys, 'keyProvider' | 'caCert' | 'gatewayAppId'> {
  /** The KMS gave these keys only to decrypt old data. */
  readonly isCompromised?: true;
  /** Stands in for the epochs of boot keys whose file names none. */
  readonly epochSearch?: {
    /** @throws ServiceError NOT_READY */
    find(): Promise<EpochPair>;
    /** Asks no KMS; null while they are unknown. */
    soFar(): Promise<EpochPair | null>;
  };
}

const stated = ({ rootEpoch = 0, appEpoch = 0 }: EpochKeys): EpochPair => ({ rootEpoch, appEpoch });

/** @throws ServiceError NOT_READY while they are unknown */
export async function bootEpochs(boot: EpochKeys): Promise<EpochPair> {
  return boot.epochSearch?.find() ?? stated(boot);
}

/** Proves with the keys of the boot. While their epochs are unknown there is no proof, which only some calls need. */
export function proverOf(boot: EpochKeys): Prove {
  return proveWith(() =>
    bootEpochs(boot).then(
      (epochs) => proofKeyOf(boot.k256Key, epochs),
      () => null,
    ),
  );
}

async function orBootEpochs(boot: EpochKeys, rootEpoch?: number | null, appEpoch?: number | null): Promise<EpochPair> {
  const booted = await bootEpochs(boot);
  return { rootEpoch: rootEpoch ?? booted.rootEpoch, appEpoch: appEpoch ?? booted.appEpoch };
}

/**
 * @param needed a key that boot flows before dstack 0.6.4 leave out of the keys file, so that the KMS may be asked for it
 * @throws ServiceError: INVALID_ARGUMENT for a pair that does not exist, NOT_READY without a KMS, or its refusal
 */
export type KeysOfEpochs = (epochs: EpochPair, needed?: 'sealedEnvKey') => Promise<EpochKeys>;

const CACHED_PAIRS = { capacity: 32, maxKeyLength: 21 };

/**
 * Keys of any pair of epochs (spec/key-release.md section 4.3). Other pairs than the one of the boot are fetched on
 * first use and kept in memory only.
 * @param fromKms null for an instance without a KMS
 */
export function createKeysOfEpochs(boot: EpochKeys, fromKms: KeysOfEpochs | null): KeysOfEpochs {
  const cache = new BoundedMap<Recent<EpochKeys>>(CACHED_PAIRS);
  return async ({ rootEpoch, appEpoch }, needed) => {
    const { rootEpoch: bootRoot, appEpoch: bootApp } = await bootEpochs(boot);
    const isBootPair = rootEpoch === bootRoot && appEpoch === bootApp;
    if (isBootPair && (needed === undefined || boot[needed] !== undefined || fromKms === null)) return boot;
    if (fromKms === null) {
      const [field, wanted, held] =
        rootEpoch === bootRoot ? ['app_epoch', appEpoch, bootApp] : ['root_epoch', rootEpoch, bootRoot];
      throw invalidArgument(`${field} ${wanted} is not available: this instance has keys of ${field} ${held} only`);
    }
    // The KMS is authenticated by the root of the boot. If that one leaked, keys of a "later" root could be forged.
    if (rootEpoch > bootRoot)
      throw invalidArgument(
        `root_epoch ${rootEpoch} is not available: this instance trusts root_epoch ${bootRoot}; deploy it with the later root as key_provider_id`,
      );
    return cache
      .getOrCreate(`${rootEpoch}/${appEpoch}`, () => new Recent(() => fromKms({ rootEpoch, appEpoch })))
      .get();
  };
}

export interface EpochDomainKeys {
  getKey(request: DomainKeyRequest): Promise<DomainKey>;
}

/** GetKey of the v1 API for any pair of epochs. */
export function createEpochDomainKeys(boot: EpochKeys, keysOf: KeysOfEpochs): EpochDomainKeys {
  const deriverOf = perObject(createDomainKeyDeriver);
  return {
    async getKey(request) {
      const { rootEpoch, appEpoch } = request;
      if (rootEpoch === null && appEpoch === null && !boot.epochSearch) return deriverOf(boot).getKey(request);
      const epochs = await orBootEpochs(boot, rootEpoch, appEpoch);
      return { ...deriverOf(await keysOf(epochs)).getKey({ ...request, rootEpoch: null, appEpoch: null }), ...epochs };
    },
  };
}

export interface EpochPathKeys {
  /**
   * A request that names no epoch needs no KMS. Its answer names none either while they are unknown, or if both are 0
   * and `withEpochs` is not set.
   */
  getKey(
    request: KeyRequest,
    wanted: { readonly [Name in keyof EpochPair]?: number | undefined } & { readonly withEpochs?: boolean | undefined },
  ): Promise<PathKey>;
}

export type PathKey = AppKey & Partial<EpochPair>;

/** The unversioned GetKey for any pair of epochs. */
export function createEpochPathKeys(boot: EpochKeys, keysOf: KeysOfEpochs): EpochPathKeys {
  const deriverOf = perObject((keys: EpochKeys) => createKeyDeriver(keys));
  return {
    async getKey(request, { rootEpoch, appEpoch, withEpochs = false }) {
      if (rootEpoch !== undefined || appEpoch !== undefined) {
        const wanted = await orBootEpochs(boot, rootEpoch, appEpoch);
        return { ...deriverOf(await keysOf(wanted)).getKey(request), ...wanted };
      }
      const key = deriverOf(boot).getKey(request);
      const epochs = boot.epochSearch ? await boot.epochSearch.soFar() : stated(boot);
      return epochs !== null && (withEpochs || epochs.rootEpoch + epochs.appEpoch > 0) ? { ...key, ...epochs } : key;
    },
  };
}
