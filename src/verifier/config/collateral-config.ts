import { z } from 'zod';
import { pathValue } from '../../lib/config/values.ts';

/** How collateral is cached (docs/design/verification.md). */
export type CollateralCacheConfig = ReturnType<typeof withCollateralCache<Raw>>['collateralCache'];

/** Keys that the KMS has under `core.attestation` and the agent under `default.core`. */
export const collateralKeys = {
  /** [Offline collateral](docs/guides/collateral.md#without-a-network), used in place of the network. */
  collateral_file: pathValue.nullable().default(null),
  /** A folder for a cache of collateral that survives restarts. */
  collateral_cache_dir: pathValue.nullable().default(null),
  /**
   * The greatest age of collateral in seconds, counted from its issue date. Without it, collateral is used for as long
   * as it is valid.
   */
  collateral_max_age: z.number().int().min(3_600).max(31_536_000).nullable().default(null),
  /** After how many seconds collateral is fetched again, although it is still valid. */
  collateral_refresh: z.number().int().min(60).max(604_800).default(21_600),
};

type Raw = z.infer<z.ZodObject<typeof collateralKeys>>;

/** The table, with `collateralCache` in place of the keys of the cache. */
export function withCollateralCache<Table extends Raw>(table: Table) {
  const {
    collateral_cache_dir: directory,
    collateral_max_age: maxAgeSeconds,
    collateral_refresh: refreshSeconds,
    ...rest
  } = table;
  return { ...rest, collateralCache: { directory, maxAgeSeconds, refreshSeconds } } as const;
}
