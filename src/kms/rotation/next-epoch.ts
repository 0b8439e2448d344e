import { invalidArgument } from '../../lib/errors/service-error.js';
import type { CurrentRoot } from '../authorization/app-authorizer.js';

/** Says how a registered root is taken out of the policy. */
export function howToWithdraw(epoch: number): string {
  return `To withdraw that root, run \`dstack policy withdraw-root --root-epoch ${epoch} --policy <file>\`. For a contract, see docs/reference/rotation-by-hand.md#if-something-goes-wrong`;
}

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
  if (registry === undefined)
    throw invalidArgument(
      'register root epoch 0 before rotating: the policy registers no root yet. The commands are in docs/reference/rotation-by-hand.md#1-register-the-root-in-use',
    );
  const { rootEpoch, latestRootEpoch = rootEpoch } = registry;
  if (latestRootEpoch > rootEpoch && afterLeak)
    throw invalidArgument(
      `root epoch ${latestRootEpoch} is registered already. If that root was made for this leak, go on with step 4 of docs/reference/rotation-by-hand.md#the-root. Otherwise it has leaked too: withdraw it from the policy, and repeat this step. If the policy cannot withdraw it, or a replica has served it, first bring it to every replica, let all applications stay, and activate it. ${howToWithdraw(latestRootEpoch)}`,
    );
  if (latestRootEpoch > rootEpoch)
    throw invalidArgument(
      `root epoch ${latestRootEpoch} is registered already: fetch and activate it, as in steps 4 to 6 of docs/reference/rotation-by-hand.md#the-root, or withdraw it. ${howToWithdraw(latestRootEpoch)}`,
    );
  return rootEpoch + 1;
}
