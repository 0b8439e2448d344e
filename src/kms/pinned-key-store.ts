import { hex } from '../lib/encoding/hex.js';
import { KeyStoreError } from '../lib/errors/key-store-error.js';
import { withoutRoot } from './epochs/stored-roots.js';
import type { KeyStore, StoredKeySet } from './key-store.js';
import { loadEarlierRoots, loadRootKeys } from './load-root-keys.js';

/**
 * Restricts `store` to certain roots: keys of any other root can be neither loaded nor stored.
 * @param expected secp256k1 root public keys, 33 bytes in lower-case hex; one of any epoch will do
 * @throws KeyStoreError ROOT_UNEXPECTED from `load` and `create`
 */
export function pinnedKeyStore(store: KeyStore, expected: readonly string[]): KeyStore {
  const checked = (keys: StoredKeySet): StoredKeySet => {
    const roots = [...loadEarlierRoots(keys), loadRootKeys(keys)].map(({ k256 }) => hex(k256.publicKey));
    if (roots.some((root) => expected.includes(root))) return keys;
    throw new KeyStoreError(
      'ROOT_UNEXPECTED',
      `these are keys of root ${roots.join(', ')}, not of ${expected.join(' or ')}, which core.expected_root names: is this the right volume? A replica that missed a rotation must fetch the new root before the setting names only that`,
    );
  };
  return {
    state: () => store.state(),
    load: async () => checked(await store.load()),
    create: async (keys) => store.create(checked(keys)),
    addRoot: (epoch, root) => store.addRoot(epoch, root),
    async discardRoot(epoch) {
      checked(withoutRoot(await store.load(), epoch));
      await store.discardRoot(epoch);
    },
    rootsSetAside: (epoch) => store.rootsSetAside(epoch),
    replaceCertificate: (file, pem) => store.replaceCertificate(file, pem),
    close: () => store.close(),
  };
}
