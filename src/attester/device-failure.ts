import { EvidenceSourceError } from '../lib/errors/evidence-source-error.ts';

export function deviceFailed(message: string, options?: { readonly cause: unknown }): EvidenceSourceError {
  return new EvidenceSourceError('DEVICE_FAILED', message, options);
}

/** Runs a reader of what a device or its host gave. @throws EvidenceSourceError DEVICE_FAILED for any error of it */
export function readOrFail<T>(message: string, read: () => T): T {
  try {
    return read();
  } catch (cause) {
    throw deviceFailed(message, { cause });
  }
}
