import { hex } from '../../lib/encoding/hex.ts';
import { KeyStoreError } from '../../lib/errors/key-store-error.ts';
import { withoutRoot } from './stored-roots.ts';
import type { KeyStore, StoredKeySet } from './key-store.ts';
import type { PublicRoots } from './keyring.ts';
import { loadEarlierRoots, loadRootKeys } from './load-root-keys.ts';
import { isPinned } from './root-pins.ts';

/**
 * Restricts `store` to certain roots: keys of any other root can be neither loaded nor stored.
 * @param expected as for `isPinned`; one of any epoch will do
 * @throws KeyStoreError ROOT_UNEXPECTED from `load` and `create`
 */
export function pinnedKeyStore(store: KeyStore, expected: readonly string[]): KeyStore {
  const checked = (keys: StoredKeySet): StoredKeySet => {
    assertPinned([...loadEarlierRoots(keys), loadRootKeys(keys)], expected);
    return keys;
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

/** @throws KeyStoreError ROOT_UNEXPECTED */
export function assertPinned(held: readonly PublicRoots[], expected: readonly string[]): void {
  if (isPinned(held, expected)) return;
  const roots = held.map(({ k256 }) => hex(k256.publicKey));
  throw new KeyStoreError(
    'ROOT_UNEXPECTED',
    `these are keys of root ${roots.join(', ')}, not of ${expected.join(' or ')}, which core.expected_root names: is this the right volume? A replica that missed a rotation must fetch the new root before the setting names only that`,
  );
}
