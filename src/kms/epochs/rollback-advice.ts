// The sentences about an application whose policy went back. rollbacks.ts decides when they apply.
import type { CurrentRoot } from '../authorization/app-authorizer.ts';
import { type AppRollback, stayRollbackOf } from './rollbacks.ts';
import type { ServedEpochs } from './served-epochs.ts';
import { diagnosed } from '../../lib/errors/diagnostic.ts';

/** Tells the operator of the KMS that the policy has lowered an app epoch or lost a leak record. */
export function describeRollback({ appId, served, named, missingLeak }: AppRollback): string {
  const facts = { app_id: appId, app_epoch: named };
  if (missingLeak === undefined)
    return diagnosed(
      `the policy went back from app epoch ${served} to ${named} for ${appId}, so this KMS refuses that application`,
      'APP_EPOCH_WENT_BACK',
      facts,
    );
  return diagnosed(
    `the policy lacks the leak record of ${appId}, whose keys a thief may have up to app epoch ${missingLeak}. Until the policy has that record, this KMS gives the application no keys or certificates`,
    'LEAK_RECORD_MISSING',
    { ...facts, unused_app_epoch: Math.max(served, named, missingLeak) + 1 },
  );
}

/**
 * Tells an application that it is refused because its policy went back.
 * @param whose whether the policy contradicts what this KMS has stored, or what a peer has shown
 */
export function describeRefusal({ served, named, missingLeak }: AppRollback, whose: 'own' | 'peer'): string {
  if (missingLeak !== undefined) {
    const knownTo = whose === 'peer' ? ', which another replica has' : '';
    return `the policy lacks the leak record for app epochs up to ${missingLeak}${knownTo}: the policy's owner must add that record`;
  }
  if (whose === 'peer')
    return `the policy went back from app epoch ${served}, which another replica has served, to ${named}: the policy's owner must undo that, unless the operator confirms the rollback on that replica`;
  return `the policy went back from app epoch ${served} to ${named}: the policy's owner must undo that, unless the operator of the KMS confirms the rollback`;
}

/** One sentence while the policy lets an application stay on a root that this KMS has left. Otherwise none. */
export function stayProblems(registry: CurrentRoot | undefined, record: ServedEpochs): readonly string[] {
  const rollback = stayRollbackOf(registry, record);
  if (rollback === null) return [];
  const { named, served } = rollback;
  return [
    diagnosed(
      `the policy lets an application stay on root epoch ${named}, but this KMS has moved all applications to a later root, so that application's guests get no keys`,
      'STAY_NOT_CONFIRMED',
      { root_epoch: named, served_root_epoch: served },
    ),
  ];
}
