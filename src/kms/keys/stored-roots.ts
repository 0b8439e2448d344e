import { p256KeyToPem } from '../../lib/crypto/p256-pem.ts';
import { K256Key } from '../../lib/crypto/sign-message.ts';
import { equalBytes } from '../../lib/encoding/bytes.ts';
import { KeyStoreError } from '../../lib/errors/key-store-error.ts';
import { bootstrapInfoJson, parseBootstrapInfo } from './bootstrap-info.ts';
import type { StoredKeySet, StoredRoot } from './key-store.ts';
import { loadRoot } from './load-root-keys.ts';
import type { RootEpoch } from './root-keys.ts';

/** The largest number that the file `root-epoch` may hold. */
const LAST_EPOCH = 999;

export function storedRoot({ rootCaKey, rootCa, k256, attestation }: RootEpoch): StoredRoot {
  return {
    rootCaKey: p256KeyToPem(rootCaKey),
    rootCaCert: rootCa.certificatePem,
    rootK256Key: k256.scalar,
    ...(attestation === undefined ? {} : { attestation }),
  };
}

/** Returns the newest root of a key set. The evidence in `bootstrapInfo` is attached only if it is about that root. */
export function newestRoot({ rootCaKey, rootCaCert, rootK256Key, bootstrapInfo }: StoredKeySet): StoredRoot {
  const info = bootstrapInfo === null ? null : parseBootstrapInfo(bootstrapInfo);
  const isAboutNewestRoot = info !== null && equalBytes(info.k256PublicKey, new K256Key(rootK256Key).publicKey);
  return { rootCaKey, rootCaCert, rootK256Key, ...(isAboutNewestRoot ? { attestation: info.attestation } : {}) };
}

/** The roots from epoch 0 on, each with its evidence. */
export function allRoots(stored: StoredKeySet): readonly StoredRoot[] {
  return [...stored.earlierRoots, newestRoot(stored)];
}

/** Converts a root to the form in which a key set holds its newest one: the evidence moves into `bootstrapInfo`. */
export function asNewest({ attestation, ...root }: StoredRoot): StoredRoot & Pick<StoredKeySet, 'bootstrapInfo'> {
  if (attestation === undefined) return { ...root, bootstrapInfo: null };
  const { rootCaKey, k256 } = loadRoot(root, '');
  const info = { caPublicKey: rootCaKey.spki, k256PublicKey: k256.publicKey, attestation };
  return { ...root, bootstrapInfo: bootstrapInfoJson(info) };
}

/**
 * Returns the key set with `root` as its newest root. `epoch` must follow the newest epoch, or be the newest epoch,
 * whose root is then replaced. Epoch 0 is never replaced.
 * @throws KeyStoreError STORE_NOT_EMPTY
 */
export function withRoot(stored: StoredKeySet, epoch: number, root: StoredRoot): StoredKeySet {
  const newest = stored.earlierRoots.length;
  if (epoch < Math.max(1, newest) || epoch > Math.min(LAST_EPOCH, newest + 1))
    throw new KeyStoreError(
      'STORE_NOT_EMPTY',
      `root epoch ${epoch} cannot be added to epochs 0 to ${newest}: a root can only follow the newest root or replace it. Epoch 0 is never replaced, and the last possible epoch is ${LAST_EPOCH}`,
    );
  return { ...stored, ...asNewest(root), earlierRoots: allRoots(stored).slice(0, epoch) };
}

/** The key set without its newest root, which must be that of `epoch`. @throws KeyStoreError STORE_NOT_EMPTY */
export function withoutRoot(stored: StoredKeySet, epoch: number): StoredKeySet {
  const previous = stored.earlierRoots.at(-1);
  if (previous === undefined || epoch !== stored.earlierRoots.length)
    throw new KeyStoreError(
      'STORE_NOT_EMPTY',
      `root epoch ${epoch} is not the newest of several stored roots, so it cannot be discarded: only the newest root can be discarded, and never the root of epoch 0`,
    );
  return { ...stored, ...asNewest(previous), earlierRoots: stored.earlierRoots.slice(0, -1) };
}
