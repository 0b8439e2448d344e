import { join } from 'node:path';
import { whyUnwritable } from '../../lib/files/why-unwritable.js';
import type { KmsConfig } from './kms-config.js';

export interface UnwritableFolder {
  readonly setting: string;
  readonly folder: string;
  /** The cause, and what follows from it. */
  readonly problem: string;
  /** False if no application gets keys without this folder. */
  readonly stillServes: boolean;
}

/**
 * The folders that a KMS first writes to long after its start, and cannot. None of them stops it: it may still serve
 * keys, and where its configuration is measured, an edit can cost the disk. The key store tries its own folders.
 */
export async function unwritableFolders({ image, attestation, audit }: KmsConfig): Promise<UnwritableFolder[]> {
  const folders: readonly (readonly [setting: string, folder: string | null, consequence: string])[] = [
    [
      'core.image.cache_dir',
      image.verify && image.downloadUrl !== null ? join(image.cacheDir, 'images') : null,
      'machines whose OS image must be downloaded get no keys',
    ],
    [
      'core.attestation.collateral_cache_dir',
      attestation.collateralCache.directory,
      'fetched collateral is lost at a restart',
    ],
    ['core.audit.directory', audit.directory || null, 'no key is released, since none can be recorded'],
  ];
  const found: UnwritableFolder[] = [];
  for (const [setting, folder, consequence] of folders) {
    if (folder === null) continue;
    const cause = await whyUnwritable(folder);
    const stillServes = setting !== 'core.audit.directory';
    if (cause !== null) found.push({ setting, folder, problem: `${cause}, so ${consequence}`, stillServes });
  }
  return found;
}
