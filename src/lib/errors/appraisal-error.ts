import { DstackError } from './base.ts';

/** Why genuine evidence is not acceptable. */
export type AppraisalCode =
  | 'DEBUG_MODE'
  | 'TCB_STATUS_NOT_ACCEPTED'
  | 'SEPT_VE_ENABLED'
  | 'ADVISORY_NOT_ACCEPTED'
  | 'TCB_EVALUATION_TOO_OLD'
  | 'MEASUREMENT_NOT_LISTED'
  | 'IMAGE_HASH_MISMATCH'
  | 'APPLICATION_NOT_MEASURED'
  | 'APP_ID_MISMATCH'
  | 'COMPOSE_HASH_MISMATCH'
  | 'KMS_ROOT_MISMATCH'
  | 'MEASUREMENT_MISMATCH'
  | 'DEVICE_MISMATCH'
  | 'PLATFORM_MISMATCH'
  | 'GCP_PROJECT_MISMATCH'
  | 'APP_NOT_REGISTERED'
  | 'VERSION_NOT_REGISTERED'
  | 'IMAGE_NOT_REGISTERED'
  | 'DEVICE_NOT_REGISTERED'
  | 'KMS_ROOT_NOT_REGISTERED'
  | 'CONTRACT_REFUSED'
  /** The contract that a verdict was to ask cannot be read, so the verdict is undecided. */
  | 'CHAIN_UNAVAILABLE'
  | 'EXPECTATION_MISSING'
  | 'SIMULATED_HARDWARE'
  | 'WARNING_NOT_ACCEPTED'
  | 'CONNECTION_NOT_ATTESTED'
  | 'IMAGE_NOT_VERIFIABLE'
  | 'ACPI_TABLES_MISMATCH'
  | 'ACPI_TABLES_NOT_COMPUTABLE'
  | 'MRTD_MISMATCH'
  | 'RTMR0_MISMATCH'
  | 'RTMR1_MISMATCH'
  | 'RTMR2_MISMATCH'
  | 'SNP_MEASUREMENT_MISMATCH'
  | 'SNP_FEATURES_NOT_ALLOWED'
  | 'GPU_NOT_ATTESTED'
  | 'GPU_NOT_PROTECTED'
  | 'GPU_VERSION_NOT_ACCEPTED'
  | 'RELEASE_GATE_CLOSED'
  | 'HANDOVER_CLOSED'
  | 'PLATFORM_NOT_SUPPORTED'
  | 'SESSION_NOT_BOUND'
  /** Evidence that an application can order needs a proof of the application's key. */
  | 'PROOF_MISSING'
  | 'PROOF_INVALID'
  | 'PROOF_EXPIRED'
  /** The machine had keys that leaked, or would open a disk with one. */
  | 'KEYS_LEAKED'
  /** A guest called an address that shows another root than that of its keys. */
  | 'ROOT_NOT_SHOWN'
  /** Under a contract, a boot asks for an earlier app epoch than the newest that lists its version. */
  | 'APP_EPOCH_PINNED'
  | 'SESSION_OTHER_MACHINE';

/** The evidence is genuine but not acceptable as such: debug mode, old TCB, image binding, closed gate. */
export class AppraisalError extends DstackError<AppraisalCode> {}

export function sessionNotBound(why: string): AppraisalError {
  return new AppraisalError('SESSION_NOT_BOUND', `session is not bound: ${why}`);
}
