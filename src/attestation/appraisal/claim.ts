import type { AppraisalError } from '../../lib/errors/appraisal-error.ts';

/**
 * Names of the claims in a verdict. Each means the same on every TEE:
 *
 * - `hardware`: the platform that signed the evidence
 * - `debug-disabled`: nobody outside can read the workload's memory through a debug interface
 * - `page-removal-hidden`: the host cannot steer the workload by taking memory pages away (SEPT_VE_DISABLE)
 * - `tcb-status`: whether firmware and microcode are up to date, in the words of Intel's collateral. AMD publishes no
 *   such status: on SEV-SNP the claim says whether the report reaches the minimum TCB, if one is set
 * - `advisories`: the vendor's advisories against that firmware and microcode
 * - `tcb-evaluation-number`: edition of the vendor's TCB data
 * - `image-measured`: the OS image named is the one the hardware measured
 * - `application-measured`: application id and compose hash are under a hardware signature
 * - `measurements-listed`: the measurements are on the configured lists
 */
export type ClaimName =
  | 'hardware'
  | 'debug-disabled'
  | 'page-removal-hidden'
  | 'tcb-status'
  | 'advisories'
  | 'tcb-evaluation-number'
  | 'image-measured'
  | 'application-measured'
  | 'measurements-listed';

/**
 * Tiers of draft-ietf-rats-ar4si, section "Trustworthiness Tiers". `affirming` and `warning` are accepted,
 * `contraindicated` is not. `none` is no statement: the platform has no such property, or the policy does not ask for
 * it.
 */
export type ClaimTier = 'affirming' | 'warning' | 'contraindicated' | 'none';

export interface Claim {
  readonly name: ClaimName;
  readonly tier: ClaimTier;
  /** The value found; null where there is none. */
  readonly value: string | number | boolean | readonly string[] | null;
  /** Reason of the refusal; null unless contraindicated. */
  readonly refusal: AppraisalError | null;
}

/** A claim that is no reason for a refusal. */
export function claimOf(name: ClaimName, tier: Exclude<ClaimTier, 'contraindicated'>, value: Claim['value']): Claim {
  return { name, tier, value, refusal: null };
}

export function contraindicated(name: ClaimName, value: Claim['value'], refusal: AppraisalError): Claim {
  return { name, tier: 'contraindicated', value, refusal };
}
