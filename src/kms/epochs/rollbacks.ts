// Where a policy says less of an application than this KMS has on record.
import { type CurrentRoot, type EpochSource, type NamedEpochs, oldestRootOf } from '../app-authorizer.js';
import type { AppRecord, ServedEpochs } from './served-epochs.js';
import { joinedLeaks, NO_LEAK } from './app-leak.js';

/** An application whose policy names an earlier epoch than was served, or has lost the mark of a leak. */
export interface AppRollback {
  readonly appId: string;
  readonly served: number;
  readonly named: number;
  /** The last leaked epoch on record, where the policy's mark falls short of it. */
  readonly unmarked?: number | undefined;
}

export function rollbackOf(appId: string, record: AppRecord, policy: NamedEpochs): AppRollback | null {
  const [served, named, known] = [record.appEpoch, policy.appEpoch, record.leak?.appEpoch ?? NO_LEAK];
  if ((policy.leakedAppEpoch ?? NO_LEAK) < known) return { appId, served, named, unmarked: known };
  return named < served ? { appId, served, named } : null;
}

/** The part of a peer's record that refuses releases here. The copies of a policy file change one after another. */
export function bindingPart(ofPeer: AppRecord, policyKind: EpochSource['kind']): AppRecord {
  return policyKind === 'listed' ? { appEpoch: 0, leak: ofPeer.leak } : ofPeer;
}

/** True if `one` has a later epoch or a wider leak. */
export function isAhead(one: AppRecord, other: AppRecord): boolean {
  return one.appEpoch > other.appEpoch || (one.leak?.appEpoch ?? NO_LEAK) > (other.leak?.appEpoch ?? NO_LEAK);
}

/** The latest epoch and the widest leak. */
export function furthest(records: readonly AppRecord[]): AppRecord {
  const [leak, ...more] = records.flatMap((each) => each.leak ?? []);
  return { appEpoch: Math.max(0, ...records.map((each) => each.appEpoch)), leak: leak && joinedLeaks(leak, ...more) };
}

export function differ(one: AppRecord, other: AppRecord = { appEpoch: 0 }): boolean {
  return isAhead(one, other) || isAhead(other, one);
}

/** Both maps are the policy's, by application id. An application that it does not list has not gone back. */
export function rollbacksIn(
  record: ServedEpochs,
  epochs: ReadonlyMap<string, number>,
  leaks: ReadonlyMap<string, number>,
): readonly AppRollback[] {
  return [...record.appEpochs.keys()].flatMap((appId) => {
    const appEpoch = epochs.get(appId);
    if (appEpoch === undefined) return [];
    return rollbackOf(appId, record.recordOf(appId), { appEpoch, leakedAppEpoch: leaks.get(appId) }) ?? [];
  });
}

export function describeRollback({ appId, served, named, unmarked }: AppRollback): string {
  const confirm = `confirm it with \`dstack kms epochs rollback --app-id ${appId} --app-epoch ${named}\` while the KMS runs`;
  return unmarked !== undefined
    ? `the policy lacks the mark of a leak of ${appId} up to app epoch ${unmarked}, the last one that a thief may have. If a newer policy has that mark, put its entry back whole. Otherwise run \`dstack policy leaked --app-id ${appId} --to ${Math.max(served, named, unmarked) + 1} --policy <file>\` for every copy, or make that edit in your policy service. Only after a false alarm, ${confirm}`
    : `the policy went back from app epoch ${served} to ${named} for ${appId}: undo that, or ${confirm}`;
}

/** A sentence while the policy lets an application stay on a root that this KMS has left. */
export function stayProblems(registry: CurrentRoot | undefined, record: ServedEpochs): readonly string[] {
  if (registry?.rootEpoch !== record.rootEpoch || registry.isStayUnreadable === true) return [];
  const [named, served] = [oldestRootOf(registry), record.oldestRootEpoch];
  if (named >= served) return [];
  return [
    `the policy lets an application stay on root epoch ${named}, which this KMS has left: undo that, or confirm it with \`dstack kms epochs rollback --root-epoch ${named}\`. Before you confirm it, restart each guest or gateway that pins root epoch ${served}, with a host name of the KMS that begins with "root-${served}."`,
  ];
}
