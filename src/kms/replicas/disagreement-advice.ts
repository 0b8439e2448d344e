// The sentences about peers in reports, readiness and the log. Nothing here decides anything.
import type { Disagreement, OtherRootEpoch } from './disagreements.ts';
import { diagnosed } from '../../lib/errors/diagnostic.ts';

/** Why a peer's epochs were not compared. */
export type UncomparedCause = 'no answer' | 'leads to this KMS' | 'leads to another peer';

export function describeDisagreement(url: string, found: Disagreement): string {
  switch (found.kind) {
    case 'other root':
      return diagnosed(
        `${url} and this KMS hold different roots for epoch ${found.epoch}, so they give different keys`,
        found.isAfterLeak ? 'PEER_OTHER_ROOT_AFTER_LEAK' : 'PEER_OTHER_ROOT',
      );
    case 'other root epoch':
      return `${url} serves root epoch ${found.theirs}, but this KMS serves root epoch ${found.own}. ${whyBehind(found)}`;
    case 'next root served':
      return diagnosed(
        `${url} has served root ${found.root} as epoch ${found.epoch}, and an epoch can have only one root`,
        'PEER_SERVED_NEXT_ROOT',
        { url },
      );
    case 'other app epochs':
      return diagnosed(
        `${url} serves ${found.which} epoch ${found.theirs} of ${found.appId}, but this KMS serves ${found.which} epoch ${found.own}`,
        'PEER_OTHER_APP_EPOCH',
      );
    case 'other leak':
      return diagnosed(
        `${url} knows of ${describeLeak(found.theirs)} of ${found.appId}, but this KMS knows of ${describeLeak(found.own)}`,
        'PEER_OTHER_LEAK',
      );
    case 'refused for peer':
      return describeRefusals(url, [found.appId], 1);
  }
}

/** @param total how many applications are refused because of this peer. `appIds` are the first of them */
export function describeRefusals(url: string, appIds: readonly string[], total: number): string {
  const more = total > appIds.length ? ` and ${total - appIds.length} more` : '';
  return diagnosed(
    `${url} has reported a later app epoch or a later leak record, which this KMS's policy lacks, so this KMS refuses ${appIds.join(', ')}${more}`,
    'PEER_AHEAD_OF_POLICY',
  );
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
  return diagnosed(
    `${url} has not confirmed the leak, so it may still give out the leaked keys, and this KMS might not block application versions that got their keys only from that replica`,
    'LEAK_NOT_CONFIRMED',
  );
}

export function describeMissingRoot(url: string, epoch: number): string {
  return diagnosed(
    `${url} lacks the registered root of epoch ${epoch}, and would stop serving when that root is activated`,
    'PEER_LACKS_NEXT_ROOT',
  );
}

/** Says why one of two replicas that serve different root epochs is behind. */
function whyBehind({ cause, isAfterLeak }: OtherRootEpoch): string {
  switch (cause) {
    case 'policy':
      return diagnosed(
        'Both hold the later root',
        isAfterLeak ? 'PEER_OTHER_ROOT_EPOCH_AFTER_LEAK' : 'PEER_OTHER_ROOT_EPOCH',
      );
    case 'root missing here':
      return diagnosed('This KMS lacks the later root', 'PEER_SERVES_MISSING_ROOT');
    case 'root missing there':
      return diagnosed('That replica lacks the later root', 'PEER_LACKS_LATER_ROOT');
    case 'leaked there':
      return diagnosed('The root of that replica has leaked', 'PEER_ON_LEAKED_ROOT');
  }
}

function describeLeak(lastLeakedEpoch: number | undefined): string {
  return lastLeakedEpoch === undefined ? 'no leak' : `a leak up to app epoch ${lastLeakedEpoch}`;
}
