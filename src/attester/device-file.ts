import { stat } from 'node:fs/promises';
import { isError } from '../lib/errors/base.ts';
import { FileError, readWholeFile } from '../lib/files/read-file.ts';
import { deviceFailed } from './device-failure.ts';

/** The `code` of a system error (ENOENT, …), or null. */
export function systemCode(error: unknown): string | null {
  return isError(error) && 'code' in error && typeof error.code === 'string' ? error.code : null;
}

/** True when `path` exists. A path that cannot be examined counts as missing. */
export async function exists(path: string): Promise<boolean> {
  return (await stat(path).catch(() => null)) !== null;
}

/**
 * Reads a whole file; null when it does not exist.
 * @throws EvidenceSourceError DEVICE_FAILED when unreadable or above `maxBytes`
 */
export async function readDeviceFile(path: string, maxBytes: number): Promise<Uint8Array | null> {
  try {
    return await readWholeFile(path, maxBytes);
  } catch (cause) {
    if (!(cause instanceof FileError)) throw cause;
    if (cause.code === 'FILE_ABSENT') return null;
    throw deviceFailed(cause.message, { cause: cause.cause });
  }
}

/** The trimmed text of a small kernel attribute, at most 4096 bytes; null when it cannot be read. */
export async function readAttribute(path: string): Promise<string | null> {
  const bytes = await readDeviceFile(path, 4096).catch(() => null);
  return bytes === null ? null : Buffer.from(bytes).toString('utf8').trim();
}
