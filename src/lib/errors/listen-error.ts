import { DstackError } from './base.ts';

export type ListenCode =
  /** Another socket listens there already. */
  | 'ADDRESS_IN_USE'
  /** This machine does not have the address, or this process may not use it. */
  | 'ADDRESS_NOT_AVAILABLE'
  /** The kernel has no vsock. */
  | 'NO_VSOCK'
  /** A file that is neither a socket nor an empty folder exists there; it is left alone. */
  | 'NOT_A_SOCKET'
  /** The folder for the socket does not exist, and could not be made. */
  | 'FOLDER_MISSING'
  /** The system cannot bind a socket under so long a path. */
  | 'PATH_TOO_LONG';

/** Listening at the configured address failed. */
export class ListenError extends DstackError<ListenCode> {}
