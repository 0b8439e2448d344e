import type { ServedRecord } from './stored-epochs.ts';

/** The root keys of one epoch. */
export interface StoredRoot {
  readonly rootCaKey: string;
  readonly rootCaCert: string;
  /** 32 bytes. */
  readonly rootK256Key: Uint8Array;
  /** Evidence of the machine that made the keys, if known. A `StoredKeySet` has that of its newest root in `bootstrapInfo`. */
  readonly attestation?: Uint8Array | undefined;
}

/**
 * The persistent keys and certificates of a KMS, as in the files of notes/kms.md section 3. Keys are PKCS#8 PEM of
 * P-256; the secp256k1 root is the raw 32-byte scalar.
 */
export interface StoredKeySet extends StoredRoot {
  readonly tmpCaKey: string;
  readonly tmpCaCert: string;
  readonly rpcKey: string;
  readonly rpcCert: string;
  /** Those before the last rotation, from epoch 0 on; usually none. */
  readonly earlierRoots: readonly StoredRoot[];
  /** Domain name of this KMS; null in a directory that never recorded it. */
  readonly rpcDomain: string | null;
  /** Compact JSON of the bootstrap answer; null where no evidence of the newest root is known. */
  readonly bootstrapInfo: string | null;
  /** The record that came with the keys. Only a store in memory returns it: on a disk it has a file of its own. */
  readonly served?: ServedRecord;
}

export type CertificateFile = 'tmp-ca.crt' | 'root-ca.crt' | 'rpc.crt';

/**
 * Port: storage of the root keys. Implementations are all-or-nothing: after a crash at any moment `state` returns
 * `empty` or `complete`, and existing keys are never overwritten. From first use to `close` one process owns the store:
 * any method can throw KeyStoreError STORE_LOCKED.
 */
export interface KeyStore {
  /**
   * Finishes or undoes an interrupted `create`, then returns the state.
   * @throws KeyStoreError STORE_INCOMPLETE, STORE_MALFORMED, STORE_FAILED
   */
  state(): Promise<'empty' | 'complete'>;
  /** @throws KeyStoreError STORE_INCOMPLETE, STORE_MALFORMED, STORE_FAILED */
  load(): Promise<StoredKeySet>;
  /** Stores the first set of keys. @throws KeyStoreError STORE_NOT_EMPTY, STORE_FAILED */
  create(keys: StoredKeySet): Promise<void>;
  /**
   * Stores the root of the next epoch, or another one for the newest epoch. A replaced root is set aside, not deleted.
   * @throws KeyStoreError STORE_NOT_EMPTY for any other epoch, STORE_FAILED
   */
  addRoot(epoch: number, root: StoredRoot): Promise<void>;
  /**
   * Sets the newest root aside, which leaves the store as it was before that root was added.
   * @throws KeyStoreError STORE_NOT_EMPTY for any other epoch and for epoch 0, STORE_FAILED
   */
  discardRoot(epoch: number): Promise<void>;
  /** The roots of `epoch` that were replaced or discarded, as far as they can be read. */
  rootsSetAside(epoch: number): Promise<readonly StoredRoot[]>;
  /** Replaces one certificate; keys never change. @throws KeyStoreError STORE_FAILED */
  replaceCertificate(file: CertificateFile, pem: string): Promise<void>;
  /** Releases the store for other processes. */
  close(): Promise<void>;
}
