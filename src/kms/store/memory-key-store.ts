import { KeyStoreError } from '../../lib/errors/key-store-error.js';
import { withoutRoot, withRoot } from '../epochs/stored-roots.js';
import type { CertificateFile, KeyStore, StoredKeySet } from '../key-store.js';

const FIELDS: Readonly<Record<CertificateFile, keyof StoredKeySet>> = {
  'tmp-ca.crt': 'tmpCaCert',
  'root-ca.crt': 'rootCaCert',
  'rpc.crt': 'rpcCert',
};

/** Keeps the keys of a KMS in the memory of its process. */
export function createMemoryKeyStore(): KeyStore {
  let stored: StoredKeySet | null = null;
  const load = async (): Promise<StoredKeySet> => {
    if (stored === null) throw new KeyStoreError('STORE_INCOMPLETE', 'there are no keys yet');
    return stored;
  };
  return {
    state: async () => (stored === null ? 'empty' : 'complete'),
    load,
    create: async (keys) => {
      if (stored !== null) throw new KeyStoreError('STORE_NOT_EMPTY', 'there are keys already');
      stored = keys;
    },
    addRoot: async (epoch, root) => {
      stored = withRoot(await load(), epoch, root);
    },
    discardRoot: async (epoch) => {
      stored = withoutRoot(await load(), epoch);
    },
    rootsSetAside: async () => [],
    replaceCertificate: async (file, pem) => {
      stored = { ...(await load()), [FIELDS[file]]: pem };
    },
    close: async () => {
      stored = null;
    },
  };
}
