import {
  type AppAuthorizer,
  type Authorization,
  type CurrentRoot,
  forwardingTo,
  oldestRootOf,
} from '../authorization/app-authorizer.ts';
import { isDenial } from '../authorization/denial.ts';
import type { Keyring } from '../keys/keyring.ts';
import type { EpochGuard } from './epoch-guard.ts';
import type { GrantRules } from './grant-epochs.ts';
import { ownApplication } from './own-application.ts';
import type { ServedEpochs } from './served-epochs.ts';

/** Releases accept only this type, so they cannot be given a policy that skips the checks of epochs, or caches answers. */
export interface ReleasePolicy extends AppAuthorizer {
  readonly grantRules: GrantRules;
}

export interface Guards {
  readonly served: ServedEpochs;
  readonly guard: EpochGuard;
  /** Is told what each answer says of the roots. It may activate a new root, so that a refused call succeeds when retried. */
  readonly observe: (registry: CurrentRoot | undefined) => Promise<void>;
  readonly onDenial: (appId: string) => void;
}

/**
 * Makes the policy that releases are decided with: `guardedPolicy`, together with the rules for `grantEpochs`.
 * @param ownCertificates TLS certificates that this KMS has had, PEM. After a rotation, they serve to recognize a
 *   caller that may be replaying this KMS's own evidence
 */
export function releasePolicy(
  policy: AppAuthorizer,
  keyring: Keyring,
  guards: Guards,
  ownCertificates: readonly string[],
): ReleasePolicy {
  const isOwn = ownApplication(keyring.currentEpoch === 0 ? [] : ownCertificates);
  return { ...guardedPolicy(policy, keyring, guards), grantRules: { keyring, served: guards.served, isOwn } };
}

/**
 * Wraps a policy so that a call is allowed only if the policy's current root is that of `keyring`, and only once the
 * epochs in the policy's answer are stored as served.
 */
export function guardedPolicy(policy: AppAuthorizer, keyring: Keyring, guards: Guards): AppAuthorizer {
  const { served, guard, observe, onDenial } = guards;
  const checkRoots = async (registry: CurrentRoot | undefined): Promise<CurrentRoot | undefined> => {
    await observe(registry);
    keyring.assertCurrent(registry);
    await served.rememberRoot(keyring, registry && oldestRootOf(registry));
    return registry;
  };
  const withCheckedRoots = async (answer: Promise<Authorization>): Promise<Authorization> => {
    const decision = await answer;
    await checkRoots(decision.epochs);
    return decision;
  };
  return {
    ...forwardingTo(policy),
    authorizeApp: (info, ...question) =>
      guard.decision(keyring, info, () =>
        withCheckedRoots(policy.authorizeApp(info, ...question)).catch((error: unknown) => {
          if (isDenial(error)) onDenial(info.appId);
          throw error;
        }),
      ),
    authorizeKms: (...question) => withCheckedRoots(policy.authorizeKms(...question)),
    currentRoot: async () => checkRoots(await policy.currentRoot()),
    appEpoch: (appId, sender) => guard.published(keyring, policy, appId, sender),
  };
}
