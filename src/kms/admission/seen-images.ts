import type { BootInfo } from '../../attestation/evidence/boot-info.ts';
import { BoundedMap } from '../../lib/async/bounded-map.ts';

/**
 * The images that this KMS has accepted outside GCP since it started, its own included. Most images describe themselves in
 * the evidence, so no file or list tells that their hashes are not the digests of kernels.
 */
export class SeenImages {
  readonly #hashes = new BoundedMap<Pick<BootInfo, 'teeVariant'>>({ capacity: 4096, maxKeyLength: 64 });

  /** Call this only for an accepted machine. Otherwise anybody could claim the hash of a GCP image, and so bar that image. */
  add({ teeVariant, osImageHash }: BootInfo): void {
    if (teeVariant !== 'dstack-gcp-tdx') this.#hashes.set(osImageHash, { teeVariant });
  }

  has(osImageHash: string): boolean {
    return this.#hashes.get(osImageHash) !== undefined;
  }
}
