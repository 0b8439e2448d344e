import { DstackError } from './base.ts';

export type KeyStoreCode =
  /** Some key files exist and others do not; an operator must look into it. */
  | 'STORE_INCOMPLETE'
  /** Keys exist already and are never overwritten. */
  | 'STORE_NOT_EMPTY'
  /** Another process uses the key directory. */
  | 'STORE_LOCKED'
  /** The keys belong to another root than the configuration names. */
  | 'ROOT_UNEXPECTED'
  /** The content of a file is malformed. */
  | 'STORE_MALFORMED'
  /** The file system refused. */
  | 'STORE_FAILED';

export class KeyStoreError extends DstackError<KeyStoreCode> {}
