import type { KeyStore, StoredKeySet } from '../../src/kms/keys/key-store.ts';
import { loadNative } from '../../src/native/loader.ts';
import { createDiskKeyStore, type DiskKeyStoreOptions } from '../../src/kms/store/disk-key-store.ts';

/** Opens the key directory like a KMS process, but without waiting for others. */
export function keyDirectory(directory: string, options: Partial<DiskKeyStoreOptions> = {}): KeyStore {
  return createDiskKeyStore(directory, {
    lockFile: async (request) => loadNative().lockFile(request),
    waitMs: 1,
    warn: () => undefined,
    ...options,
  });
}

/** Reads the keys in a directory that a KMS may be using, as from a volume that is mounted read-only. */
export function storedKeys(directory: string): Promise<StoredKeySet> {
  return keyDirectory(directory, { lockFile: () => Promise.reject(new Error('EROFS')) }).load();
}
