import type { KeyStore, StoredKeySet } from './key-store.js';

/** The part of its key directory that a KMS serves. */
export interface ServedKeySet {
  /** With the root of the served epoch in the place of the newest. */
  readonly stored: StoredKeySet;
  /** Takes renewed certificates. */
  readonly store: Pick<KeyStore, 'replaceCertificate'>;
}

/** Between a rotation and its activation, the newest root in the key directory is not the one to serve. */
export function servedKeySet(epoch: number, stored: StoredKeySet, store: KeyStore): ServedKeySet {
  const earlier = stored.earlierRoots[epoch];
  if (earlier === undefined) return { stored, store };
  return {
    stored: { ...stored, ...earlier, bootstrapInfo: null },
    store: {
      // `root-ca.crt` is of the newest root.
      replaceCertificate: async (file, pem) =>
        file === 'root-ca.crt' ? undefined : store.replaceCertificate(file, pem),
    },
  };
}
