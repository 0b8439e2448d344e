import type { KmsConfig } from '../../config/kms-config.js';
import { NativeModuleError } from '../../errors/native-module-error.js';
import type { KeyStore } from '../../kms/key-store.js';
import { pinnedKeyStore } from '../../kms/pinned-key-store.js';
import { loadNative } from '../../native/loader.js';
import { createDiskKeyStore } from '../../outbound/store/disk-key-store.js';
import type { LockFile } from '../../outbound/store/directory-lock.js';
import { createMemoryKeyStore } from '../../outbound/store/memory-key-store.js';
import type { Log } from '../../log/log.js';

/** Longer than a stopping KMS takes to finish its calls. */
const WAIT_MS = 15_000;

export interface KeyStoreInputs {
  /** Replaces the key directory. */
  readonly keyStore: KeyStore | undefined;
  /** Milliseconds to wait for another process to release the key directory. */
  readonly waitMs: number | undefined;
  readonly log: Log;
}

/** Where the keys are, for the log. */
export function placeOfKeys({ certDir, persist }: Pick<KmsConfig, 'certDir' | 'persist'>): string {
  return persist ? certDir : 'memory';
}

/** Opens the configured key directory, or a store in memory, restricted to the configured roots. */
export function openKeyStore(
  { certDir, persist, expectedRoots, evidence }: KmsConfig,
  { keyStore, waitMs = WAIT_MS, log }: KeyStoreInputs,
): KeyStore {
  const warn = (text: string): void => log.warn({ directory: certDir }, text);
  const lockFile = evidence.source === 'development' ? lockIfPossible : lock;
  const store =
    keyStore ?? (persist ? createDiskKeyStore(certDir, { lockFile, waitMs, warn }) : createMemoryKeyStore());
  return expectedRoots === null ? store : pinnedKeyStore(store, expectedRoots);
}

const lock: LockFile = async (request) => loadNative().lockFile(request);

/**
 * Without the native addon, which is missed loudly at start, nothing is locked. For keys of the development platform,
 * which protect nothing, and for the audit log, without which no key could be released.
 */
export const lockIfPossible: LockFile = async (request) => {
  try {
    return await lock(request);
  } catch (error) {
    if (error instanceof NativeModuleError) return { release: () => undefined };
    throw error;
  }
};
