import { DstackError } from './base.js';
import type { CollateralCode } from './collateral-error.js';
import type { KmsClientCode } from './kms-client-error.js';
import type { PolicyCode } from './policy-error.js';

const OUTAGES: ReadonlySet<string> = new Set<PolicyCode | CollateralCode | KmsClientCode>([
  'BACKEND_UNAVAILABLE',
  'BACKEND_CHAIN_UNAVAILABLE',
  'EPOCH_NOT_HELD',
  'COLLATERAL_UNAVAILABLE',
  'KMS_UNREACHABLE',
]);

/** True when the error or one of its causes is an unavailable dependency: a retry, or another replica, may succeed. */
export function isOutage(error: unknown): boolean {
  let at = error;
  for (let depth = 0; at instanceof Error && depth < 16; depth++, at = at.cause)
    if (at instanceof DstackError && OUTAGES.has(at.code)) return true;
  return false;
}
