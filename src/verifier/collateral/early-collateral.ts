import type { CollateralGetter } from '../../attestation/collateral.js';
import { createPccs, type PccsOptions } from './pccs.js';

/** Collateral with `update=early`. It has circuit breakers of its own, so its failures never hold up the standard one. */
export function earlyCollateral(options: Omit<PccsOptions, 'observe'>): CollateralGetter {
  const pccs = createPccs(options);
  return { getCollateral: async (request) => (await pccs.fetch({ ...request, update: 'early' })).collateral };
}
