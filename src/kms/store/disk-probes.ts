// What can be learnt about a write without making it.
import { constants, existsSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import { diskSpaceAt } from '../../lib/files/disk-space.ts';
import { whyUnwritable } from '../../lib/files/why-unwritable.ts';

/** Why a file could not be opened with these flags, or made if it is missing; null if it could. */
export async function whyUnopenable(path: string, flags: number): Promise<string | null> {
  try {
    await (await open(path, flags | constants.O_NONBLOCK)).close();
    return null;
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT') return whyUnwritable(dirname(path));
    return `user ${process.geteuid?.()} cannot open ${path} for writing (${code})`;
  }
}

/** Bytes that a new file in this folder can have; null if its disk does not tell. */
export async function freeBytesAt(folder: string): Promise<number | null> {
  const path = resolve(folder);
  if (!existsSync(path) && dirname(path) !== path) return freeBytesAt(dirname(path));
  const disk = await diskSpaceAt(path).catch(() => null);
  if (disk === null || disk.total === 0) return null;
  if (disk.isOutOfInodes) return 0;
  return process.geteuid?.() === 0 ? disk.freeForRoot : disk.free;
}
