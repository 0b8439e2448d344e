import { KeyStoreError } from '../../lib/errors/key-store-error.ts';
import type { LockFileRequest } from '../../native/binding.ts';
import type { KmsConfig } from '../config/kms-config.ts';
import { NativeModuleError } from '../../lib/errors/native-module-error.ts';
import { withoutRoot, withRoot } from '../keys/stored-roots.ts';
import type { CertificateFile, KeyStore, StoredKeySet } from '../keys/key-store.ts';
import { pinnedKeyStore } from '../keys/pinned-key-store.ts';
import { loadNative } from '../../native/loader.ts';
import { createDiskKeyStore, readKeyDirectory } from './disk-key-store.ts';
import type { LockFile } from './directory-lock.ts';
import { createKeyringStore, readKeyring } from './keyring-store.ts';
import { lockBySocket } from './socket-lock.ts';
import type { Log } from '../../lib/log/log.ts';

/** Longer than a stopping KMS takes to finish its calls. */
const WAIT_MS = 15_000;

const CERTIFICATE_FIELDS: Readonly<Record<CertificateFile, keyof StoredKeySet>> = {
  'tmp-ca.crt': 'tmpCaCert',
  'root-ca.crt': 'rootCaCert',
  'rpc.crt': 'rpcCert',
};

export interface KeyStoreInputs {
  /** Replaces the key directory. */
  readonly keyStore: KeyStore | undefined;
  /** Milliseconds to wait for another process to release the key directory. */
  readonly waitMs: number | undefined;
  readonly clock: () => number;
  readonly log: Log;
}

/** Where the keys are, for the log. */
export function locationOfKeys({ certDir, keyringDir, persist }: KmsConfig): string {
  return persist ? (keyringDir ?? certDir) : 'memory';
}

/** Opens the configured key directory, or a store in memory, restricted to the configured roots. */
export function openKeyStore(
  { certDir, keyringDir, onboard, persist, expectedRoots, evidence }: KmsConfig,
  { keyStore, waitMs = WAIT_MS, clock, log }: KeyStoreInputs,
): KeyStore {
  const warn = (text: string): void => log.warn({ directory: keyringDir ?? certDir }, text);
  const lockFile = evidence.source === 'development' ? lockIfPossible : lock;
  const options = { lockFile, waitMs, warn, clock, domain: onboard.autoBootstrapDomain };
  const onDisk = (): KeyStore =>
    keyringDir === null ? createDiskKeyStore(certDir, options) : createKeyringStore({ keyringDir, certDir }, options);
  const store = keyStore ?? (persist ? onDisk() : createMemoryKeyStore());
  return expectedRoots === null ? store : pinnedKeyStore(store, expectedRoots);
}

/** The keys that a start would load. Takes no lock and changes nothing, so a KMS may be running on them. */
export function readStoredKeys(
  { certDir, keyringDir, onboard }: KmsConfig,
  clock: () => number,
): Promise<StoredKeySet> {
  if (keyringDir === null) return readKeyDirectory(certDir, null);
  return readKeyring({ keyringDir, certDir }, { warn: null, clock, domain: onboard.autoBootstrapDomain });
}

const lock: LockFile = async (request) => loadNative().lockFile(request);

/**
 * Without the native addon, which is missed loudly at start, a socket is the lock, or else nothing is locked. For keys
 * of the development platform, which protect nothing, for the audit log, without which no key could be released, and
 * for the folder of a fleet on a workstation.
 */
export const lockIfPossible = async (request: LockFileRequest, onUnlocked?: () => void): ReturnType<LockFile> => {
  try {
    return await lock(request);
  } catch (error) {
    if (!(error instanceof NativeModuleError)) throw error;
    const held = await lockBySocket(request);
    if (held === null) onUnlocked?.();
    return held ?? { release: () => undefined };
  }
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
      stored = { ...(await load()), [CERTIFICATE_FIELDS[file]]: pem };
    },
    close: async () => {
      stored = null;
    },
  };
}
