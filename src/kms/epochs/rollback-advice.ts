// The sentences about an application whose policy went back. rollbacks.ts decides when they apply.
import type { CurrentRoot } from '../authorization/app-authorizer.js';
import { type AppRollback, stayRollbackOf } from './rollbacks.js';
import type { ServedEpochs } from './served-epochs.js';

/** Tells the operator of the KMS that the policy has lowered an app epoch or lost a leak record, and what to do. */
export function describeRollback({ appId, served, named, missingLeak }: AppRollback): string {
  const confirm = `confirm it with \`dstack kms epochs rollback --app-id ${appId} --app-epoch ${named}\` while the KMS runs`;
  if (missingLeak === undefined)
    return `the policy went back from app epoch ${served} to ${named} for ${appId}, so this KMS refuses that application: put the newest policy back. Only if you went back on purpose, ${confirm}`;
  const unusedEpoch = Math.max(served, named, missingLeak) + 1;
  return `the policy lacks the leak record of ${appId}, whose keys a thief may have up to app epoch ${missingLeak}. Until the policy has that record, this KMS gives the application no keys or certificates. If a newer policy has the record, put the application's whole entry back from it. Otherwise run \`dstack policy leaked --app-id ${appId} --to ${unusedEpoch} --policy <file>\` for every copy of the policy, or make that edit in your policy service. That edit blocks all the application's versions so far, and gives it app epoch ${unusedEpoch}, the first that is unused as far as this KMS knows. Only if the keys never leaked, ${confirm}`;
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
    `the policy lets an application stay on root epoch ${named}, but this KMS has moved all applications to a later root, so that application's guests get no keys: undo that stay, or confirm it with \`dstack kms epochs rollback --root-epoch ${named}\`. If root epoch ${named} has leaked, the thief has the keys that the application then gets, so confirm it only to save that application's data. Before you confirm it, give each guest and gateway that pins root epoch ${served} a KMS host name that begins with "root-${served}.", and restart it. The steps for confirming are in docs/reference/rotation-by-hand.md#if-you-forgot-the-stay`,
  ];
}
