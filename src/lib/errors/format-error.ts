import { DstackError } from './base.ts';

/**
 * A text or value is not in the format that was expected. The message is a predicate ("must be …", "is not valid
 * JSON …") that the caller puts after the name of the file, option or field. It never quotes a value, which may be secret.
 */
export class FormatError extends DstackError<'FORMAT_INVALID'> {
  constructor(reason: string) {
    super('FORMAT_INVALID', reason);
  }
}

/** Runs a reader, and turns its FormatError into the caller's own error. */
export function readOrThrow<T>(read: () => T, errorOf: (reason: string) => Error): T {
  try {
    return read();
  } catch (error) {
    throw error instanceof FormatError ? errorOf(error.message) : error;
  }
}

/** Runs a reader, and returns its FormatError instead of throwing it. */
export function tryRead<T>(read: () => T): T | FormatError {
  try {
    return read();
  } catch (error) {
    if (error instanceof FormatError) return error;
    throw error;
  }
}
