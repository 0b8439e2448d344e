import { access } from 'node:fs/promises';
import { limitExit } from '../../../daemon/limit-exit.ts';
import type { KmsConfig } from '../../../kms/config/kms-config.ts';
import { DiskTurns } from '../../../lib/files/disk-turns.ts';
import { SILENT } from '../../../lib/log/log.ts';
import { trustRoots } from '../../../verifier/config/trust.ts';
import { type DirectorySources, directorySources } from '../../collateral/directory-sources.ts';

/** Milliseconds in which the report reaches its reader. */
const OUTPUT_MS = 1_000;

/**
 * The collateral on which a KMS outlasts a vendor's outage, unverified. Changes nothing, unlike the KMS's own cache.
 * @returns null without a cache that can be read
 */
export async function cachedSources(attestation: KmsConfig['attestation']): Promise<DirectorySources | null> {
  const { directory } = attestation.collateralCache;
  if (attestation.collateralFile !== null || directory === null) return null;
  const { tdx } = trustRoots(attestation.rootCa, SILENT, true);
  if (!(await cacheExists(directory).catch(() => false))) return null;
  return directorySources(directory, [tdx], { err: () => undefined }).catch(() => null);
}

/** @throws DiskStalled */
export function cacheExists(directory: string): Promise<boolean> {
  return DiskTurns.of(directory).run(() =>
    access(directory).then(
      () => true,
      () => false,
    ),
  );
}

/** Ends this process soon if a request to a cache's disk would keep it alive. */
export function leaveStalledDisks(): void {
  if (!DiskTurns.isAnyStalled) return;
  limitExit();
  setTimeout(() => process.exit(), OUTPUT_MS);
}
