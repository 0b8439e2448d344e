// Compares records of served epochs with a policy, and with each other. rollback-advice.ts words the results.
// A *record* is the highest app epoch and the leak that a KMS has stored for one application.
import { type CurrentRoot, type EpochSource, type NamedEpochs, oldestRootOf } from '../authorization/app-authorizer.ts';
import { joinedLeaks, lastLeakedEpoch, NO_LEAK } from './app-leak.ts';
import type { AppRecord } from '../keys/stored-epochs.ts';
import type { ServedEpochs } from './served-epochs.ts';

/** An application whose policy names an earlier epoch than was served, or lacks a leak that was recorded. */
export interface AppRollback {
  readonly appId: string;
  /** The app epoch on record. */
  readonly served: number;
  /** The app epoch that the policy names. */
  readonly named: number;
  /** The last leaked epoch on record, if the policy's leak record is missing or ends earlier. */
  readonly missingLeak?: number | undefined;
}

/** The policy lets an application stay on the root of epoch `named`, though the oldest root in use is `served` by now. */
export interface StayRollback {
  readonly served: number;
  readonly named: number;
}

/**
 * Returns the rollback if the policy's leak record is missing or ends earlier than the recorded leak, or if the policy
 * names an earlier app epoch than the record. Otherwise it returns null.
 */
export function rollbackOf(appId: string, record: AppRecord, policy: NamedEpochs): AppRollback | null {
  const served = record.appEpoch;
  const named = policy.appEpoch;
  const recordedLeak = lastLeakedEpoch(record.leak);
  if ((policy.leakedAppEpoch ?? NO_LEAK) < recordedLeak) return { appId, served, named, missingLeak: recordedLeak };
  return named < served ? { appId, served, named } : null;
}

/**
 * The rollbacks in a whole policy file. An application that the file does not list has not gone back.
 * @param epochs the file's app epochs, by application id
 * @param leaks the file's last leaked epochs, by application id
 */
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

/**
 * Returns the rollback if the policy lets an application stay on a root that this KMS has already left. Nothing is
 * compared, and the result is null, if the policy's stays are unreadable or its current root epoch is not the recorded
 * one.
 */
export function stayRollbackOf(registry: CurrentRoot | undefined, record: ServedEpochs): StayRollback | null {
  if (registry?.rootEpoch !== record.rootEpoch || registry.isStayUnreadable === true) return null;
  const named = oldestRootOf(registry);
  return named < record.oldestRootEpoch ? { served: record.oldestRootEpoch, named } : null;
}

/**
 * Returns the part of a peer's record that can make this KMS refuse a release. With a policy file ('listed'), that is
 * only the leak: the copies of the file are updated one after another, so a peer's app epoch is often ahead for a
 * while. With any other policy, it is the whole record.
 */
export function bindingPart(ofPeer: AppRecord, policyKind: EpochSource['kind']): AppRecord {
  return policyKind === 'listed' ? { appEpoch: 0, leak: ofPeer.leak } : ofPeer;
}

/** True if `one` has a later app epoch than `other`, or a leak that covers later epochs. */
export function isAhead(one: AppRecord, other: AppRecord): boolean {
  return one.appEpoch > other.appEpoch || lastLeakedEpoch(one.leak) > lastLeakedEpoch(other.leak);
}

/** True if the app epochs or the last leaked epochs differ. The blocked versions are not compared. */
export function differ(one: AppRecord, other: AppRecord = { appEpoch: 0 }): boolean {
  return isAhead(one, other) || isAhead(other, one);
}

/** Combines records into one that has the latest app epoch, and all their leaks. */
export function furthest(records: readonly AppRecord[]): AppRecord {
  const appEpoch = Math.max(0, ...records.map((record) => record.appEpoch));
  const [firstLeak, ...otherLeaks] = records.flatMap((record) => record.leak ?? []);
  return { appEpoch, leak: firstLeak && joinedLeaks(firstLeak, ...otherLeaks) };
}
