import { hex } from '../../lib/encoding/hex.ts';
import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import type { AppInfo } from '../../lib/x509/app-info-extension.ts';
import type { TcbFacts } from '../dcap/verify-quote.ts';
import { legacyDeviceIdOf } from '../evidence/legacy-device-id.ts';
import { appInfo } from '../evidence/measurements.ts';
import type { VerifiedAttestation } from '../evidence/verified.ts';
import { type Claim, claimOf, contraindicated } from './claim.ts';
import { enclaveClaims } from './enclave.ts';
import { nitroTpmClaims } from './nitro-tpm.ts';
import type { AppraisalPolicy, MeasurementLists } from './policy.ts';
import { snpGuestClaims } from './snp-guest.ts';
import { tcbClaims } from './tcb.ts';
import { trustDomainClaims } from './trust-domain.ts';

const FIELDS: readonly (keyof MeasurementLists)[] = ['osImageHash', 'mrSystem', 'mrAggregated', 'deviceId'];

/** The result of appraising genuine evidence: named claims, and the reasons for a refusal. */
export interface Verdict {
  readonly accepted: boolean;
  /** One of each name, in the order of `ClaimName`. */
  readonly claims: readonly Claim[];
  /** In the order of the claims; empty when accepted. */
  readonly reasons: readonly AppraisalError[];
}

/**
 * Decides whether genuine evidence is acceptable: debug mode, TCB status with advisories, measurement lists, and on
 * Nitro whether the named image is the measured one (notes/attestation.md sections 5.2 and 5.3, notes/kms.md section 14).
 * @param config VM configuration that replaces the embedded one; "" for the embedded one
 * @throws VerificationError VM_CONFIG_MALFORMED
 */
export function judge(verified: VerifiedAttestation, policy: AppraisalPolicy, config = ''): Verdict {
  const claims = [
    claimOf('hardware', 'affirming', verified.variant),
    ...platformClaims(verified, policy, config),
    listedClaim(
      policy.measurements,
      () => appInfo(verified, { view: 'runtime', config }),
      legacyDeviceIdOf(verified.platform),
    ),
  ];
  return verdictOf(claims);
}

/** Accepted unless a claim is contraindicated. */
export function verdictOf(claims: readonly Claim[]): Verdict {
  const reasons = claims.flatMap(({ refusal }) => (refusal === null ? [] : [refusal]));
  return { accepted: reasons.length === 0, claims, reasons };
}

/**
 * Like `judge`, but throws when the evidence is not acceptable.
 * @throws AppraisalError the first reason of the verdict: DEBUG_MODE, SEPT_VE_ENABLED, TCB_STATUS_NOT_ACCEPTED,
 *   ADVISORY_NOT_ACCEPTED, TCB_EVALUATION_TOO_OLD, IMAGE_HASH_MISMATCH, MEASUREMENT_NOT_LISTED
 * @throws VerificationError VM_CONFIG_MALFORMED
 */
export function appraise(verified: VerifiedAttestation, policy: AppraisalPolicy, config = ''): void {
  const [reason] = judge(verified, policy, config).reasons;
  if (reason !== undefined) throw reason;
}

/**
 * Stands for missing facts on TDX, where Intel always publishes them: fails every minimum edition and gets no grace
 * period.
 */
const UNKNOWN_FACTS: TcbFacts = { tcbDate: null, evaluationDataNumber: 0, behind: [] };

function platformClaims(verified: VerifiedAttestation, policy: AppraisalPolicy, config: string): readonly Claim[] {
  const { platform, tcbStatus, advisoryIds, tcb: facts, verifiedAt: at } = verified;
  switch (platform.kind) {
    case 'tdx':
    case 'gcp-tdx':
      return trustDomainClaims(
        platform.report,
        tcbClaims({ status: tcbStatus, advisoryIds, facts: facts ?? UNKNOWN_FACTS, at }, policy),
      );
    case 'nitro-enclave':
      return enclaveClaims(platform.document, { embedded: verified.attestation.stack.config, given: config }, policy);
    case 'aws-nitro-tpm':
      return nitroTpmClaims();
    case 'sev-snp':
      return snpGuestClaims(platform.report, { tcbStatus, tcbProblem: platform.tcbProblem }, policy);
  }
}

/**
 * The claim `measurements-listed`: every configured list contains the evidence's value. Refusal:
 * MEASUREMENT_NOT_LISTED, naming the field.
 * @param info called only when there is a list to compare with
 * @param legacyDeviceId matches in place of the device id, hex
 */
function listedClaim(lists: MeasurementLists, info: () => AppInfo, legacyDeviceId?: string): Claim {
  const asked = FIELDS.filter((field) => lists[field] !== null);
  if (asked.length === 0) return claimOf('measurements-listed', 'none', null);
  const found = info();
  for (const field of asked) {
    const value = hex(found[field]);
    const alias = field === 'deviceId' ? legacyDeviceId : undefined;
    if (lists[field]?.some((listed) => listed === value || listed === alias) === true) continue;
    return contraindicated(
      'measurements-listed',
      value,
      new AppraisalError('MEASUREMENT_NOT_LISTED', `${field} ${value} is not on the list`),
    );
  }
  return claimOf('measurements-listed', 'affirming', asked);
}
