import { Recent } from '../../lib/async/recent.ts';
import { ServiceError } from '../../lib/errors/service-error.ts';
import type { AppAuthorizer, KmsOperation } from '../authorization/app-authorizer.ts';
import { isDenial } from '../authorization/denial.ts';
import type { OwnVerdict } from './own-verdict.ts';
import { assertGateOpen, type ReleaseGates } from '../authorization/release-gate.ts';

/**
 * Milliseconds for which an answer of the policy is reused for calls that anybody may make as often as they like; never
 * for a release.
 */
export const PUBLIC_ANSWER_MS = 1_000;

/** Checks that this KMS itself is still allowed to run (notes/kms.md section 12). */
export interface SelfAuthorization {
  /**
   * Asks the policy; called before every release.
   * @param operation by default `kms_serve`
   * @throws ServiceError INTERNAL_ERROR: the KMS, not its caller, is at fault
   */
  check(operation?: KmsOperation): Promise<void>;
  /** As `check('kms_export_keys')`, before a handover: there the policy also decides about the recipient. */
  checkHandover(): Promise<void>;
  /** For calls that anybody may make: reuses an answer for a second, or longer on a chain. @throws as `check` */
  checkRecent(): Promise<void>;
  /**
   * As `checkRecent`, and checks the platform gate for this KMS's own platform.
   * @throws AppraisalError RELEASE_GATE_CLOSED, too
   */
  checkGate(): Promise<void>;
  /** As in `Authorization`, from the answer that `checkRecent` uses. @throws as `check` */
  leakedRootEpoch(): Promise<number | undefined>;
}

/** Checks nothing. */
export const NO_SELF_AUTHORIZATION: SelfAuthorization = {
  check: async () => undefined,
  checkHandover: async () => undefined,
  checkRecent: async () => undefined,
  checkGate: async () => undefined,
  leakedRootEpoch: async () => undefined,
};

/**
 * For `insecure_skip_self_authorization`. The policy still decides about every export: a backup needs its consent to
 * this KMS, and a handover its consent to the recipient. A release learns of a retired root from the decision about its
 * caller. Public keys have no such decision, so `checkRecent` asks.
 * @param authorizer one that throws for another root than the served one: see `guardedPolicy`
 */
export function backupsOnly(full: SelfAuthorization, authorizer: AppAuthorizer): SelfAuthorization {
  const recent = new Recent(async () => void (await authorizer.currentRoot()), { maxAgeMs: PUBLIC_ANSWER_MS });
  return {
    ...NO_SELF_AUTHORIZATION,
    check: async (operation = 'kms_serve') => (operation === 'kms_serve' ? undefined : full.check(operation)),
    checkRecent: () => recent.get(),
  };
}

export interface SelfAuthorizationOptions extends ReleaseGates {
  readonly verdict: OwnVerdict;
  readonly authorizer: AppAuthorizer;
  /** Asked in its place for calls that anybody may make. */
  readonly forAnybody?: AppAuthorizer;
}

/** The policy is asked for every release. */
export function createSelfAuthorization({
  verdict,
  authorizer,
  forAnybody = authorizer,
  ...gates
}: SelfAuthorizationOptions): SelfAuthorization {
  const authorized = async (policy: AppAuthorizer, operation: KmsOperation = 'kms_serve') => {
    const info = await verdict.bootInfo(policy).catch((cause: unknown) => {
      throw failed('Failed to load cached self boot info', cause);
    });
    try {
      return { info, decision: await policy.authorizeKms(info, operation) };
    } catch (cause) {
      throw failed(isDenial(cause) ? 'KMS is not allowed' : 'Failed to call self KMS auth check', cause);
    }
  };
  const recent = new Recent(() => authorized(forAnybody), { maxAgeMs: PUBLIC_ANSWER_MS });
  return {
    check: async (operation) => void (await authorized(authorizer, operation)),
    checkHandover: async () => void (await authorized(authorizer, 'kms_export_keys')),
    checkRecent: async () => void (await recent.get()),
    checkGate: async () => assertGateOpen((await recent.get()).info.teeVariant, gates),
    leakedRootEpoch: async () => (await recent.get()).decision.leakedRootEpoch,
  };
}

function failed(reason: string, cause: unknown): ServiceError {
  return new ServiceError('INTERNAL_ERROR', `KMS self authorization failed: ${reason}`, { cause });
}
