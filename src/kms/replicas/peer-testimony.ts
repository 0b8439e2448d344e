// Compares what replicas say about the epochs of one application.
import type { KeyEpochs } from '../app-authorizer.js';
import { NO_LEAK } from '../epochs/app-leak.js';
import type { Testimony } from '../epochs/epoch-guard.js';

export interface Shown extends KeyEpochs, Testimony {
  /** Unix seconds. */
  readonly signedAt: number;
}

export const NEWEST_POLICY = 'give every replica the newest policy';

/** True when a peer's response withdraws its last one without a signature that says so. */
export function isTakenBack(last: Shown | undefined, next: Shown): boolean {
  if (last === undefined) return false;
  const isEarlier = next.appEpoch < last.appEpoch && next.signedAt < last.signedAt;
  return isEarlier || (next.leak?.appEpoch ?? NO_LEAK) < (last.leak?.appEpoch ?? NO_LEAK);
}

export function differenceOf(
  appId: string,
  theirs: KeyEpochs & Testimony,
  own: typeof theirs,
): readonly [text: string, advice: string] | null {
  const kind = own.appEpoch === theirs.appEpoch ? 'root' : 'app';
  const [there, here] = [theirs[`${kind}Epoch`], own[`${kind}Epoch`]];
  if (there !== here)
    return [
      `serves ${kind} epoch ${there} of ${appId}, and this KMS epoch ${here}`,
      `${NEWEST_POLICY}, and if you mean to go back, confirm that on each`,
    ];
  const [known, knownHere] = [theirs, own].map(({ leak }) =>
    leak ? `a leak up to app epoch ${leak.appEpoch}` : 'no leak',
  );
  return known === knownHere
    ? null
    : [
        `knows of ${known} of ${appId}, and this KMS of ${knownHere}`,
        'give every replica a policy that marks the wider leak',
      ];
}
