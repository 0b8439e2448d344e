import { invalidArgument } from '../../lib/errors/service-error.js';
import type { CurrentRoot } from '../app-authorizer.js';

/**
 * Returns the epoch that a new root may be made for, which is the one after the policy's current epoch. It refuses if
 * the policy registers no roots, or a later root already (notes/epochs.md section 12).
 * @param afterLeak true if the new root is made because of a leak. That changes only the advice in a refusal
 * @param persist false for a KMS that keeps its keys in memory
 * @throws ServiceError INVALID_ARGUMENT
 */
export function nextEpoch(registry: CurrentRoot | undefined, persist: boolean, afterLeak = false): number {
  if (!persist)
    throw invalidArgument(
      'core.persist is false, so this KMS would lose a new root at its next start: create the root on a replica that has a disk',
    );
  if (registry === undefined) throw invalidArgument('register root epoch 0 before rotating');
  const { rootEpoch, latestRootEpoch = rootEpoch } = registry;
  if (latestRootEpoch > rootEpoch && afterLeak)
    throw invalidArgument(
      `root epoch ${latestRootEpoch} is registered already. Unless that root was made for this leak, it has leaked too: withdraw it from the policy, and repeat this step. If the policy cannot withdraw that root, activate it first, and then repeat this step`,
    );
  if (latestRootEpoch > rootEpoch)
    throw invalidArgument(`root epoch ${latestRootEpoch} is registered already: fetch and activate it, or withdraw it`);
  return rootEpoch + 1;
}
