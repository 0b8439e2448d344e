// Upstream's guests choose their pause by the status: up to 3 minutes after 403, and up to an hour after 422. So those
// two are sent only for listed causes (spec/api.md section 2.3).
import type { WireError } from '../../http/error-map.ts';
import { AppraisalError, type AppraisalCode } from '../../lib/errors/appraisal-error.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { type VerificationCode, VerificationError } from '../../lib/errors/verification-error.ts';
import { isDenial } from '../authorization/denial.ts';

/** What a policy denies, besides a machine that it does not list. */
const DENIED_BY_POLICY: ReadonlySet<AppraisalCode> = new Set([
  'TCB_STATUS_NOT_ACCEPTED',
  'ADVISORY_NOT_ACCEPTED',
  'KEYS_LEAKED',
]);

/** Faults of the evidence itself, which no new collateral, clock or trust anchor fixes. */
const INVALID_EVIDENCE: ReadonlySet<VerificationCode | AppraisalCode> = new Set([
  'ATTESTATION_MALFORMED',
  'EXTENSION_MALFORMED',
  'QUOTE_MALFORMED',
  'NSM_DOCUMENT_MALFORMED',
  'SNP_REPORT_MALFORMED',
  'TPM_ATTEST_MALFORMED',
  'EVENT_LOG_MALFORMED',
  'QUOTE_SIGNATURE_INVALID',
  'NSM_SIGNATURE_INVALID',
  'SNP_SIGNATURE_INVALID',
  'TPM_SIGNATURE_INVALID',
  'REPORT_DATA_MISMATCH',
  'NSM_USER_DATA_MISSING',
  'NSM_USER_DATA_MISMATCH',
  'TPM_QUALIFYING_DATA_MISMATCH',
  'EVENT_DIGEST_MISMATCH',
  'RTMR3_MISMATCH',
  'TPM_PCR14_MISMATCH',
  'TPM_PCR_MISSING',
  'SNP_HOST_DATA_MISMATCH',
  'TDX_MODULE_SIGNER_NOT_INTEL',
  'DEBUG_MODE',
]);

/** The evidence has verified, but does not describe an application. */
const UNREADABLE_CLAIMS: ReadonlySet<VerificationCode> = new Set([
  'VM_CONFIG_MALFORMED',
  'APP_ID_INVALID',
  'APP_INFO_INVALID',
]);

const MAX_CAUSES = 16;

/** The prpc status of a failed call of a method that upstream's KMS has too. */
export function upstreamStatus(error: unknown, { code, connectCode }: WireError): number {
  if (connectCode === 'unavailable') return 503;
  if (code === 'INTERNAL_ERROR') return isUnableToServe(error) ? 503 : 400;
  if (code === 'MEASUREMENT_NOT_FOUND') return 403;
  if (error instanceof AppraisalError && DENIED_BY_POLICY.has(error.code)) return 403;
  if ((error instanceof AppraisalError || error instanceof VerificationError) && INVALID_EVIDENCE.has(error.code))
    return 422;
  return error instanceof VerificationError && !UNREADABLE_CLAIMS.has(error.code) ? 503 : 400;
}

/** True if the KMS has no usable collateral, or is itself denied by the policy. */
function isUnableToServe(error: unknown): boolean {
  for (let cause = error, depth = 0; cause instanceof Error && depth < MAX_CAUSES; cause = cause.cause, depth++)
    if (cause instanceof CollateralError || isDenial(cause)) return true;
  return false;
}
