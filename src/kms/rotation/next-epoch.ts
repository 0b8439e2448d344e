import { invalidArgument } from '../../lib/errors/service-error.ts';
import { diagnosed } from '../../lib/errors/diagnostic.ts';
import type { CurrentRoot } from '../authorization/app-authorizer.ts';

/**
 * Returns the epoch that a new root may be made for, which is the one after the policy's current epoch. It refuses if
 * the policy registers no roots, or a later root already (notes/epochs.md section 12).
 * @param afterLeak true if the new root is made because of a leak. That changes only the diagnostic of a refusal
 * @param persist false for a KMS that keeps its keys in memory
 * @throws ServiceError INVALID_ARGUMENT
 */
export function nextEpoch(registry: CurrentRoot | undefined, persist: boolean, afterLeak = false): number {
  if (!persist)
    throw invalidArgument(
      'core.persist is false, so this KMS would lose a new root at its next start: create the root on a replica that has a disk',
    );
  if (registry === undefined)
    throw invalidArgument(diagnosed('the policy registers no root yet', 'FIRST_ROOT_NOT_REGISTERED'));
  const { rootEpoch, latestRootEpoch = rootEpoch } = registry;
  if (latestRootEpoch > rootEpoch) {
    const code = afterLeak ? 'NEXT_ROOT_REGISTERED_AFTER_LEAK' : 'NEXT_ROOT_REGISTERED';
    throw invalidArgument(
      diagnosed(`root epoch ${latestRootEpoch} is registered already`, code, { root_epoch: latestRootEpoch }),
    );
  }
  return rootEpoch + 1;
}
