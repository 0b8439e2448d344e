import type { AppraisalPolicy } from '../attestation/appraisal/policy.js';
import type { AttestationVerifier } from '../attestation/evidence/attestation-verifier.js';
import type { VerifiedAttestation } from '../attestation/evidence/verified.js';
import type { BootInfo } from '../attestation/evidence/boot-info.js';
import { Recent } from '../cache/recent.js';
import { ServiceError } from '../errors/service-error.js';
import type { AppAuthorizer, KmsOperation } from './app-authorizer.js';
import { isDenial } from './denial.js';
import { type OwnEvidence, ownBootInfo, verifyOwnEvidence } from './own-evidence.js';
import { assertGateOpen, type ReleaseGates } from './release-gate.js';

/**
 * Milliseconds for which an answer of the policy is reused for calls that anybody may make as often as they like; never
 * for a release.
 */
export const PUBLIC_ANSWER_MS = 1_000;

/** Checks that this KMS itself is still allowed to run (spec/kms.md section 12). */
export interface SelfAuthorization {
  /**
   * Asks the policy; called before every release.
   * @param operation by default `kms_serve`
   * @throws ServiceError INTERNAL_ERROR: the KMS, not its caller, is at fault
   */
  check(operation?: KmsOperation): Promise<void>;
  /** For calls that anybody may make: reuses an answer for a second. @throws as `check` */
  checkRecent(): Promise<void>;
  /**
   * As `checkRecent`, and checks the platform gate for this KMS's own platform.
   * @throws AppraisalError RELEASE_GATE_CLOSED, too
   */
  checkGate(): Promise<void>;
}

/** Checks nothing. */
export const NO_SELF_AUTHORIZATION: SelfAuthorization = {
  check: async () => undefined,
  checkRecent: async () => undefined,
  checkGate: async () => undefined,
};

/**
 * For `enforce_self_authorization = false`. A release learns of a retired root from the decision about its caller. Public
 * keys have no such decision, so `checkRecent` asks.
 * @param authorizer one that throws for another root than the served one: see `onlyCurrentKeys`
 */
export function rootCheckOnly(authorizer: AppAuthorizer): SelfAuthorization {
  const recent = new Recent(async () => void (await authorizer.currentRoot?.()), { maxAgeMs: PUBLIC_ANSWER_MS });
  return { ...NO_SELF_AUTHORIZATION, checkRecent: () => recent.get() };
}

export interface SelfAuthorizationOptions extends ReleaseGates {
  readonly evidence: OwnEvidence;
  readonly verifier: AttestationVerifier;
  readonly appraisal: AppraisalPolicy;
  /** Told about this KMS's own evidence when it passes appraisal. */
  readonly accepted?: (verified: VerifiedAttestation) => void;
  readonly authorizer: AppAuthorizer;
}

/** The KMS's own BootInfo is made once and kept on success; the policy is asked for every release. */
export function createSelfAuthorization({
  evidence,
  verifier,
  appraisal,
  authorizer,
  accepted,
  ...gates
}: SelfAuthorizationOptions): SelfAuthorization {
  const own = new Recent(async () => {
    const verified = await verifyOwnEvidence(evidence, verifier);
    return { verified, info: await ownBootInfo(verified, appraisal, authorizer, accepted) };
  });
  const current = async (): Promise<BootInfo> => {
    const { verified, info } = await own.get();
    // On SEV-SNP the TCB status depends on the policy, which may have changed.
    return verified.platform.kind === 'sev-snp' ? ownBootInfo(verified, appraisal, authorizer) : info;
  };
  const authorized = async (operation: KmsOperation = 'kms_serve'): Promise<BootInfo> => {
    const info = await current().catch((cause: unknown) => {
      throw failed('KMS self authorization failed: Failed to load cached self boot info', cause);
    });
    try {
      await authorizer.authorizeKms(info, operation);
      return info;
    } catch (cause) {
      throw failed(
        `KMS self authorization failed: ${isDenial(cause) ? 'KMS is not allowed' : 'Failed to call self KMS auth check'}`,
        cause,
      );
    }
  };
  const recent = new Recent(authorized, { maxAgeMs: PUBLIC_ANSWER_MS });
  return {
    check: async (operation) => void (await authorized(operation)),
    checkRecent: async () => void (await recent.get()),
    checkGate: async () => assertGateOpen((await recent.get()).teeVariant, gates),
  };
}

function failed(message: string, cause: unknown): ServiceError {
  return new ServiceError('INTERNAL_ERROR', message, { cause });
}
