import type { TeeVariant } from '../attestation/tee-variant.js';
import { AppraisalError } from '../lib/errors/appraisal-error.js';

/** Platforms that an operator can exclude from key release, whatever the policy says (spec/kms.md section 2). */
export interface ReleaseGates {
  readonly sevSnpKeyRelease: boolean;
  /** Open unless false. */
  readonly nitroEnclaveKeyRelease?: boolean;
  /** Closed unless true. */
  readonly nitroTpmKeyRelease?: boolean;
}

/** @throws AppraisalError RELEASE_GATE_CLOSED */
export function assertGateOpen(variant: TeeVariant, gates: ReleaseGates): void {
  const closed = closedGate(variant, gates);
  if (closed !== null) throw new AppraisalError('RELEASE_GATE_CLOSED', `${closed} key release is not enabled`);
}

/** The gate's name in refusals; null if it is open. A new platform does not compile without a decision. */
function closedGate(variant: TeeVariant, gates: ReleaseGates): string | null {
  switch (variant) {
    case 'dstack-amd-sev-snp':
      return gates.sevSnpKeyRelease ? null : 'amd sev-snp';
    case 'dstack-nitro-enclave':
      return gates.nitroEnclaveKeyRelease === false ? 'aws nitro enclave' : null;
    case 'dstack-aws-nitro-tpm':
      return gates.nitroTpmKeyRelease === true ? null : 'aws nitro-tpm';
    case 'dstack-tdx':
    case 'dstack-gcp-tdx':
      return null;
  }
}
