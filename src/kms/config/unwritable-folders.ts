import { join } from 'node:path';
import { whyCacheUnwritable, whyUnwritable } from '../../lib/files/why-unwritable.ts';
import type { KmsConfig } from './kms-config.ts';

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
  const found: UnwritableFolder[] = [];
  const collateral = attestation.collateralCache.directory;
  const images = image.verify && image.downloadUrl !== null ? join(image.cacheDir, 'images') : null;
  const [ofImages, ofCollateral, ofAudit] = await Promise.all([
    images === null ? null : whyCacheUnwritable(image.cacheDir, images),
    collateral === null ? null : whyCacheUnwritable(collateral),
    audit.directory ? whyUnwritable(audit.directory) : null,
  ]);
  if (images !== null && ofImages !== null) {
    const problem = `${ofImages}, so machines whose OS image must be downloaded get no keys`;
    found.push({ setting: 'core.image.cache_dir', folder: images, problem, stillServes: true });
  }
  if (collateral !== null && ofCollateral !== null) {
    const problem = `${ofCollateral}, so fetched collateral is lost at a restart`;
    found.push({ setting: 'core.attestation.collateral_cache_dir', folder: collateral, problem, stillServes: true });
  }
  if (audit.directory && ofAudit !== null) {
    const problem = `${ofAudit}, so no key is released, since none can be recorded`;
    found.push({ setting: 'core.audit.directory', folder: audit.directory, problem, stillServes: false });
  }
  return found;
}
