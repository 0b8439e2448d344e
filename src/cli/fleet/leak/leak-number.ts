// After a leak, an application must move to an app epoch whose keys nobody has ever got.

/** An application, as one replica shows it. */
export interface AppState {
  /** The name of the replica. */
  readonly name: string;
  /** The present app epoch. */
  readonly epoch: number;
  /** The last app epoch that is recorded as leaked; -1 for none. */
  readonly lastLeaked: number;
  /** True if the thief may have the keys of the present app epoch. */
  readonly isExposed: boolean;
}

export interface AppPast {
  /** The application's present app epoch and leak record on each replica. */
  readonly states: readonly AppState[];
  /** The highest app epoch in the saved logs. */
  readonly used: number;
  /** The highest app epoch that has been in force. */
  readonly highest: number;
  /** Whether the policy has allowed a version under the new app epoch. */
  readonly policy: 'has allowed a version' | 'has allowed none';
  /** Why the logs may not show that the new app epoch has been served; null if they would. */
  readonly gap: string | null;
}

/** True if the replica has reached app epoch `to`, and records every epoch before it as leaked. */
export const hasLeakRecord = ({ epoch, lastLeaked }: AppState, to: number): boolean =>
  epoch >= to && lastLeaked >= to - 1;

/**
 * Says why the thief may have the keys of app epoch `to`, to which the operator wants to move. Returns null if nobody
 * can have them.
 */
export function whyMayHaveLeaked(
  to: number,
  { states, used: highestInLogs, highest: highestInForce, policy, gap: gapInLogs }: AppPast,
): string | null {
  if (highestInLogs >= to) return `a version has been served under app epoch ${highestInLogs}`;
  if (to > highestInForce) return null;
  // App epoch `to` is not above all that have been in force. It is safe only if an interrupted run has set it, and no
  // version could get its keys since.
  if (states.every(({ epoch }) => epoch < highestInForce))
    return `app epoch ${highestInForce} has been in force before`;
  if (policy === 'has allowed a version')
    return `the policy has allowed a version under app epoch ${to}, so the keys of that epoch may have been fetched already`;
  return gapInLogs === null ? null : `${gapInLogs}, so it is not known whether app epoch ${to} has been served`;
}
