// The sentences about roots that contradict what this KMS has served. served-epochs.ts decides when they apply.
import { diagnosed } from '../../lib/errors/diagnostic.ts';

export function describeRootRollback(served: number, named: number, hasLeaked: boolean): string {
  const wentBack = `the policy went back from root epoch ${served} to ${named}`;
  if (hasLeaked) return diagnosed(`${wentBack}, which has leaked`, 'ROOT_WENT_BACK_TO_LEAK');
  return diagnosed(`${wentBack}, so this KMS releases nothing`, 'ROOT_WENT_BACK', { root_epoch: named });
}

export function describeRootConflict(epoch: number): string {
  return diagnosed(
    `another root has been served as epoch ${epoch}, and an epoch never names a second key, so this KMS refuses the root that is now offered for that epoch`,
    'ROOT_CONFLICT',
  );
}

export function describeDamagedRoot(epoch: number): string {
  return diagnosed(
    `epochs/${epoch}/ in the key directory does not hold the root that was served as epoch ${epoch}`,
    'ROOT_DAMAGED',
  );
}
