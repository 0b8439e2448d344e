import { BoundedMap } from '../lib/async/bounded-map.js';
import { perObject } from '../lib/async/per-object.js';
import { Recent } from '../lib/async/recent.js';
import { invalidArgument } from '../lib/errors/service-error.js';
import type { AppKeys } from '../client/app-keys.js';
import { type AppKey, createKeyDeriver, type KeyRequest } from './derive-key.js';
import { createDomainKeyDeriver, type DomainKey, type DomainKeyRequest } from './domain-key.js';

export interface EpochPair {
  readonly rootEpoch: number;
  readonly appEpoch: number;
}

/** The keys of an application that change with its epochs. */
export type EpochKeys = Omit<AppKeys, 'keyProvider' | 'caCert' | 'gatewayAppId'>;

/**
 * @param needed a key that boot flows before dstack 0.6.4 leave out of the keys file, so that the KMS may be asked for it
 * @throws ServiceError: INVALID_ARGUMENT for a pair that does not exist, NOT_READY without a KMS, or its refusal
 */
export type KeysOfEpochs = (epochs: EpochPair, needed?: 'sealedEnvKey') => Promise<EpochKeys>;

const CACHED_PAIRS = { capacity: 32, maxKeyLength: 21 };

/**
 * Keys of any pair of epochs (spec/guest-api-v1.md section 5.1). Other pairs than the one of the boot are fetched on
 * first use and kept in memory only.
 * @param fromKms null for an instance without a KMS
 */
export function createKeysOfEpochs(boot: EpochKeys, fromKms: KeysOfEpochs | null): KeysOfEpochs {
  const { rootEpoch: bootRoot = 0, appEpoch: bootApp = 0 } = boot;
  const cache = new BoundedMap<Recent<EpochKeys>>(CACHED_PAIRS);
  return async ({ rootEpoch, appEpoch }, needed) => {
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
  /** Synchronous for a request that names no epoch. */
  getKey(request: DomainKeyRequest): DomainKey | Promise<DomainKey>;
}

/** GetKey of the v1 API for any pair of epochs. */
export function createEpochDomainKeys(boot: EpochKeys, keysOf: KeysOfEpochs): EpochDomainKeys {
  const deriverOf = perObject(createDomainKeyDeriver);
  return {
    getKey(request) {
      const { rootEpoch, appEpoch } = request;
      if (rootEpoch === null && appEpoch === null) return deriverOf(boot).getKey(request);
      const epochs = { rootEpoch: rootEpoch ?? boot.rootEpoch ?? 0, appEpoch: appEpoch ?? boot.appEpoch ?? 0 };
      return keysOf(epochs).then((keys) => deriverOf(keys).getKey(request));
    },
  };
}

export interface EpochPathKeys {
  /** Synchronous for a request that names no epoch. Its answer names none either, as long as both are 0. */
  getKey(
    request: KeyRequest,
    wanted: { readonly [Name in keyof EpochPair]?: number | undefined },
  ): PathKey | Promise<PathKey>;
}

export type PathKey = AppKey & Partial<EpochPair>;

/** The unversioned GetKey for any pair of epochs. */
export function createEpochPathKeys(boot: EpochKeys, keysOf: KeysOfEpochs): EpochPathKeys {
  const deriverOf = perObject((keys: EpochKeys) => createKeyDeriver(keys));
  const booted = { rootEpoch: boot.rootEpoch ?? 0, appEpoch: boot.appEpoch ?? 0 };
  const named = booted.rootEpoch + booted.appEpoch === 0 ? {} : booted;
  return {
    getKey(request, { rootEpoch, appEpoch }) {
      if (rootEpoch === undefined && appEpoch === undefined) return { ...deriverOf(boot).getKey(request), ...named };
      const epochs = { rootEpoch: rootEpoch ?? booted.rootEpoch, appEpoch: appEpoch ?? booted.appEpoch };
      return keysOf(epochs).then((keys) => ({ ...deriverOf(keys).getKey(request), ...epochs }));
    },
  };
}
