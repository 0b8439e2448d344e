// The sentences about peers in reports, readiness and the log. Nothing here decides anything.
import type { Disagreement, OtherRootEpoch } from './disagreements.js';

/** Why a peer's epochs were not compared. */
export type UncomparedCause = 'no answer' | 'leads to this KMS' | 'leads to another peer';

const GIVE_NEWEST_POLICY = 'give every replica the newest policy';
const RUN_FETCH = 'run `dstack kms epochs fetch <url of a replica that has it>`';
const UNLESS_THIEF = 'After a leak, fetch a root only to a machine to which the thief never had access';
const ROLLBACK_STEPS = 'docs/reference/rotation-by-hand.md#going-back-on-purpose';

export function describeDisagreement(url: string, found: Disagreement): string {
  switch (found.kind) {
    case 'other root':
      return `${url} and this KMS hold different roots for epoch ${found.epoch}, so they give different keys: check that this URL leads to a replica of your KMS. If it does, no policy can make both serve that epoch, and you must replace the replicas of one root, as in docs/guides/adding-a-replica.md. First copy the data out of the applications that have keys from that root${found.isAfterLeak ? '. Never keep a root that has leaked' : ''}`;
    case 'other root epoch':
      return `${url} serves root epoch ${found.theirs}, but this KMS serves root epoch ${found.own}. ${rootEpochAdvice(found)}`;
    case 'next root served':
      return `${url} has served root ${found.root} as epoch ${found.epoch}, and an epoch can have only one root: register that root as in step 3 of docs/reference/rotation-by-hand.md#the-root, and then run \`dstack kms epochs fetch ${url}\` here`;
    case 'other app epochs':
      return `${url} serves ${found.which} epoch ${found.theirs} of ${found.appId}, but this KMS serves ${found.which} epoch ${found.own}: ${GIVE_NEWEST_POLICY}. Never go back to keys that have leaked. If you mean to go back to other keys, or to let the application stay on an earlier root, confirm that on each replica, as in docs/reference/rotation-by-hand.md#going-back`;
    case 'other leak':
      return `${url} knows of ${describeLeak(found.theirs)} of ${found.appId}, but this KMS knows of ${describeLeak(found.own)}: put the leak record that covers more app epochs into the newest policy, and give that to every replica. Only if the keys never leaked, confirm the rollback on each replica instead, as in ${ROLLBACK_STEPS}`;
    case 'refused for peer':
      return describeRefusals(url, [found.appId], 1);
  }
}

/** @param total how many applications are refused because of this peer. `appIds` are the first of them */
export function describeRefusals(url: string, appIds: readonly string[], total: number): string {
  const more = total > appIds.length ? ` and ${total - appIds.length} more` : '';
  return `${url} has reported a later app epoch or a later leak record, which this KMS's policy lacks, so this KMS refuses ${appIds.join(', ')}${more}: ${GIVE_NEWEST_POLICY}. Never go back to keys that have leaked. If you mean to go back to other keys, run \`dstack kms epochs rollback --app-id <id> --app-epoch <the epoch that the policy names>\` on that replica. If that replica is gone or has nothing to confirm, run that rollback command on this KMS`;
}

export function describeUncompared(url: string, cause: UncomparedCause): string {
  switch (cause) {
    case 'no answer':
      return `${url} gave no answer, so its epochs were not compared: unless that replica is retired, check that it runs and is ready, that this KMS can reach it at that URL, and that both serve the same root.`;
    case 'leads to this KMS':
      return `${url} has led to this KMS itself, so no epochs were compared: list each replica's own address in core.audit.peers.`;
    case 'leads to another peer':
      return `${url} has led to the same replica as another URL, so a replica's epochs may not have been compared: list each replica's own address in core.audit.peers.`;
  }
}

export function describeUnlistedLeaks(url: string): string {
  return `${url} may have another policy, and that replica's policy service cannot list leaks, so this KMS may miss a leak record that only that policy has: give every replica the same policy service.`;
}

export function describeUnconfirmedLeak(url: string): string {
  return [
    `${url} has not confirmed the leak, so it may still give out the leaked keys, and this KMS might not block application versions that got their keys only from that replica`,
    'Allow no version from before the leak, and repeat this check when a replica answers at that URL. A URL that leads to this KMS or to another peer confirms nothing',
    'If that replica is retired, remove its URL from core.audit.peers',
    'In a fleet, you cannot remove that URL, so this message remains. There, record each leak once with `dstack fleet rotate --leaked --app <id>`, which reads the logs of retired replicas',
    'Do not record the same leak again, since that also blocks the versions that you have allowed since',
  ].join('. ');
}

export function describeMissingRoot(url: string, epoch: number): string {
  return `${url} lacks the registered root of epoch ${epoch}, and would stop serving when that root is activated: ${RUN_FETCH} there. ${UNLESS_THIEF}`;
}

/**
 * Advises how to make the policies of the replicas agree. After a leak, the advice offers no rollback, because that
 * would bring the leaked keys back.
 */
function policyAdvice(isAfterLeak: boolean): string {
  if (isAfterLeak) return GIVE_NEWEST_POLICY;
  return `give every replica the same policy, which is normally the newest. Only if you mean to go back to the earlier root, confirm that rollback on each replica, as in ${ROLLBACK_STEPS}`;
}

/** Advises what to do when two replicas serve different root epochs, depending on why one of them is behind. */
function rootEpochAdvice({ cause, isAfterLeak }: OtherRootEpoch): string {
  switch (cause) {
    case 'policy':
      return `Both hold the later root: ${policyAdvice(isAfterLeak)}`;
    case 'root missing here':
      return `This KMS lacks the later root: ${GIVE_NEWEST_POLICY}, and ${RUN_FETCH} here. ${UNLESS_THIEF}`;
    case 'root missing there':
      return `That replica lacks the later root: ${GIVE_NEWEST_POLICY}, and ${RUN_FETCH} there`;
    case 'leaked there':
      return `The root of that replica has leaked: replace that replica with a new machine, as in docs/guides/adding-a-replica.md. Only if the thief never had access to the old machine, you can instead ${GIVE_NEWEST_POLICY}, and ${RUN_FETCH} on that machine`;
  }
}

function describeLeak(lastLeakedEpoch: number | undefined): string {
  return lastLeakedEpoch === undefined ? 'no leak' : `a leak up to app epoch ${lastLeakedEpoch}`;
}
