import { BoundedMap } from '../../lib/async/bounded-map.ts';
import { perObject } from '../../lib/async/per-object.ts';
import type { CheckedCollateral } from './checked-collateral.ts';

/** Number of platforms to remember per collateral; each takes about 12 KiB. */
const REMEMBERED = { capacity: 256, maxKeyLength: 128 };

/**
 * Longest chain or certification data to remember. Real chains take 4 to 5 KiB, but any amount of white space may
 * follow them.
 */
export const MAX_REMEMBERED_LENGTH = 16_384;

/** Makes a memory of results of earlier quotes, kept as long as the collateral they were checked with. */
export function platformMemory<T extends object>(): (collateral: CheckedCollateral) => BoundedMap<T> {
  return perObject(() => new BoundedMap<T>(REMEMBERED));
}
