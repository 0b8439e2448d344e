import type { Stats } from 'node:fs';
import { stat } from 'node:fs/promises';
import { CollateralError } from '../errors/collateral-error.ts';
import { FileError, readWholeFile, unlessAbsent } from './read-file.ts';

/**
 * A whole file, or null when there is none. Links are not followed.
 * @throws CollateralError COLLATERAL_ANSWER_INVALID for anything larger than `maxBytes` or not a file; errors of the
 *   file system
 */
export async function readFileBounded(path: string, maxBytes: number): Promise<Buffer | null> {
  try {
    return await readWholeFile(path, maxBytes, { noLink: true });
  } catch (cause) {
    if (!(cause instanceof FileError)) throw cause;
    if (cause.code === 'FILE_ABSENT') return null;
    throw cause.code === 'FILE_UNREADABLE'
      ? cause.cause
      : new CollateralError('COLLATERAL_ANSWER_INVALID', cause.message);
  }
}

/** Change token of the file at `path`; "" if there is none. */
export async function fileVersion(path: string): Promise<string> {
  const found = await unlessAbsent(stat(path));
  return found === null ? '' : versionOf(found);
}

/** Change token from the result of stat(2). */
export function versionOf({ dev, ino, nlink, size, mtimeMs, ctimeMs }: Stats): string {
  return `${dev}:${ino}:${nlink}:${size}:${mtimeMs}:${ctimeMs}`;
}
