// Compares records of served epochs with a policy, and with each other. rollback-advice.ts words the results.
import { type CurrentRoot, type EpochSource, type NamedEpochs, oldestRootOf } from '../app-authorizer.js';
import { joinedLeaks, lastLeakedEpoch, NO_LEAK } from './app-leak.js';
import type { AppRecord, ServedEpochs } from './served-epochs.js';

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

/** Returns null if the policy says at least as much as the record. */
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

/** Stays are compared only while they are readable, and the policy names the root epoch that is on record. */
export function stayRollbackOf(registry: CurrentRoot | undefined, record: ServedEpochs): StayRollback | null {
  if (registry?.rootEpoch !== record.rootEpoch || registry.isStayUnreadable === true) return null;
  const named = oldestRootOf(registry);
  return named < record.oldestRootEpoch ? { served: record.oldestRootEpoch, named } : null;
}

/**
 * The part of a peer's record that can refuse a release here. With a policy file, only the leak does: the copies of the
 * file are updated one after another, so a peer's app epoch is often ahead for a while.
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
