import { access, constants, stat } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import { DiskStalled, DiskTurns } from './disk-turns.ts';

/** Why this process could not write into a folder, after making it if it is missing; null if it could. Changes nothing. */
export async function whyUnwritable(folder: string): Promise<string | null> {
  const path = resolve(folder);
  try {
    if (!(await stat(path)).isDirectory()) return `${path} is not a folder`;
    await access(path, constants.W_OK | constants.X_OK);
    return null;
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if ((code === 'ENOENT' || code === 'ENOTDIR') && dirname(path) !== path) return whyUnwritable(dirname(path));
    return code === 'EROFS' ? `${path} is read-only` : `user ${process.getuid?.()} cannot write to ${path} (${code})`;
  }
}

/** The same for a folder in a cache, whose disk must not hold the caller up. */
export async function whyCacheUnwritable(cache: string, folder = cache): Promise<string | null> {
  try {
    return await DiskTurns.of(cache).run(() => whyUnwritable(folder));
  } catch (error) {
    if (error instanceof DiskStalled) return error.message;
    throw error;
  }
}
