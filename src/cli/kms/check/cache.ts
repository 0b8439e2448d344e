import type { KmsConfig } from '../../../kms/config/kms-config.js';
import { SILENT } from '../../../lib/log/log.js';
import { trustRoots } from '../../../verifier/config/trust.js';
import { type DirectorySources, directorySources } from '../../verify/directory-sources.js';

/**
 * The collateral on which a KMS outlasts a vendor's outage, unverified. Changes nothing, unlike the KMS's own cache.
 * @returns null without a cache that can be read
 */
export async function cachedSources(attestation: KmsConfig['attestation']): Promise<DirectorySources | null> {
  const { directory } = attestation.collateralCache;
  if (attestation.collateralFile !== null || directory === null) return null;
  const { tdx } = trustRoots(attestation.rootCa, SILENT, true);
  return directorySources(directory, [tdx], { err: () => undefined }).catch(() => null);
}
