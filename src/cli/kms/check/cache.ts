import type { Sources } from '../../../attestation/sources.js';
import type { KmsConfig } from '../../../kms/config/kms-config.js';
import { directorySources } from '../../verify/directory-sources.js';

/**
 * The collateral on which a KMS outlasts a vendor's outage, unverified. Changes nothing, unlike the KMS's own cache.
 * @returns null without a cache that can be read
 */
export async function cachedSources(attestation: KmsConfig['attestation']): Promise<Sources | null> {
  const { directory } = attestation.collateralCache;
  if (attestation.collateralFile !== null || directory === null) return null;
  return directorySources(directory, { err: () => undefined }).catch(() => null);
}
