import type { StatsFs } from 'node:fs';
import { statfs } from 'node:fs/promises';

/** Sizes are in bytes. */
export interface DiskSpace {
  /** 0 if the file system does not tell its size. */
  readonly total: number;
  readonly free: number;
  /** With the blocks that are reserved for root. */
  readonly freeForRoot: number;
  readonly isOutOfInodes: boolean;
}

/** Node 26.0 gives no `frsize`. */
type Figures = Omit<StatsFs, 'frsize'> & { readonly frsize?: number };

/** The space of the file system that holds this path. Rejects with the system's error. */
export async function diskSpaceAt(path: string): Promise<DiskSpace> {
  return diskSpaceOf(await statfs(path));
}

export function diskSpaceOf({ frsize, bsize, blocks, bavail, bfree, files, ffree }: Figures): DiskSpace {
  // Blocks are counted in `frsize` (statvfs(3)). `bsize` is the size of a transfer, and can be far larger on virtiofs.
  const unit = frsize ?? bsize;
  return {
    total: blocks * unit,
    free: bavail * unit,
    freeForRoot: bfree * unit,
    isOutOfInodes: files > 0 && ffree === 0,
  };
}
