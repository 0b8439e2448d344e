import { invalidArgument } from '../../lib/errors/service-error.ts';

/** OS images kept by this KMS, and what they measure. */
export interface ClearableImages {
  /** @param osImageHash 32 bytes of hex, or `all` */
  clear(osImageHash: string): Promise<void>;
  /** Forgets what the images measure; it is computed again from their files. */
  forgetMeasurements(): void;
}

/**
 * ClearImageCache (notes/kms.md section 18): an empty key does nothing, and one without an entry neither.
 * @param images null when this KMS verifies none
 * @throws ServiceError INVALID_ARGUMENT
 */
export async function clearImageCache(
  { imageHash, configHash }: { readonly imageHash: string; readonly configHash: string },
  images: ClearableImages | null,
): Promise<void> {
  assertKey(imageHash, 'image cache');
  assertKey(configHash, 'measurement cache');
  // Measurements are not kept by the hash of a configuration.
  if (configHash !== '') images?.forgetMeasurements();
  if (imageHash === 'all' || imageHash.length === 64) await images?.clear(imageHash);
}

function assertKey(key: string, cache: string): void {
  if (key !== 'all' && !/^([0-9a-f]{2})*$/i.test(key))
    throw invalidArgument(`failed to clear ${cache}: invalid cache key`);
}
