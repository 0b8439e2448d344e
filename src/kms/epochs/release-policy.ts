import {
  type AppAuthorizer,
  type Authorization,
  type CurrentRoot,
  forwardingTo,
  oldestRootOf,
} from '../app-authorizer.js';
import { isDenial } from '../denial.js';
import type { Keyring } from '../keyring.js';
import type { EpochGuard } from './epoch-guard.js';
import type { GrantRules } from './grant-epochs.js';
import { ownApplication } from './own-application.js';
import type { ServedEpochs } from './served-epochs.js';

/** The policy that every release demands. Neither the bare policy nor one with older answers has this type. */
export interface ReleasePolicy extends AppAuthorizer {
  readonly grantRules: GrantRules;
}

export interface Guards {
  readonly served: ServedEpochs;
  readonly guard: EpochGuard;
  /** Told what each answer says of the roots. A refusal waits for it, so that a retry finds a new root active. */
  readonly observe: (registry: CurrentRoot | undefined) => Promise<void> | void;
  readonly onDenial: (appId: string) => void;
}

/** @param ownCertificates TLS certificates that this KMS has had, PEM */
export function releasePolicy(
  policy: AppAuthorizer,
  keyring: Keyring,
  guards: Guards,
  ownCertificates: readonly string[],
): ReleasePolicy {
  const isOwn = ownApplication(keyring.currentEpoch === 0 ? [] : ownCertificates);
  return { ...guardedPolicy(policy, keyring, guards), grantRules: { keyring, served: guards.served, isOwn } };
}

/** The same policy, which says yes only under the current root of `keyring`, and only when its epochs are on record. */
export function guardedPolicy(policy: AppAuthorizer, keyring: Keyring, guards: Guards): AppAuthorizer {
  const { served, guard, observe, onDenial } = guards;
  const follow = async (registry: CurrentRoot | undefined): Promise<CurrentRoot | undefined> => {
    await observe(registry);
    keyring.assertCurrent(registry);
    await served.rememberRoot(keyring, registry && oldestRootOf(registry));
    return registry;
  };
  const followed = async (answer: Promise<Authorization>): Promise<Authorization> => {
    const decision = await answer;
    await follow(decision.epochs);
    return decision;
  };
  return {
    ...forwardingTo(policy),
    authorizeApp: (info, ...question) =>
      guard.decision(keyring, info, () =>
        followed(policy.authorizeApp(info, ...question)).catch((error: unknown) => {
          if (isDenial(error)) onDenial(info.appId);
          throw error;
        }),
      ),
    authorizeKms: (...question) => followed(policy.authorizeKms(...question)),
    currentRoot: async () => follow(await policy.currentRoot()),
    appEpoch: (appId, sender) => guard.published(keyring, policy, appId, sender),
  };
}
