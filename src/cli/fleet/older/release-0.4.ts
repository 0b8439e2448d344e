// This file serves only replicas and folders of dstack-node 0.4 and earlier. Such a replica shows no process id, sends no
// codes with its problems, and does not list its callers. Such a folder has no app-epochs.json.
import type { RootEpochsResponse } from '../../../../gen/dstack/kms/v1/admin_pb.js';
import { peerNamedIn } from '../../../client/released-sentences.js';
import { finding, type Finding } from '../finding.js';
import type { FleetFile } from '../../shared/fleet-file/fleet-file.js';
import { appEpochsInBackups } from '../backup/last-backup.js';
import type { Administered, ReportedFinding, Serving } from '../state/replicas.js';
import type { Run } from '../run.js';
import { saveLogOf } from '../logs/saved-logs.js';

/** Turns the sentences in which a replica reports its own problems into findings with a code. */
export function findingsFromSentences({ problems, applicationProblems }: RootEpochsResponse): ReportedFinding[] {
  const ownProblems = problems.filter((text) => !applicationProblems.includes(text));
  return ownProblems.map((text) => ({ code: 'EPOCHS', peer: peerNamedIn(text), text }));
}

/** True if the two ports of a replica name different audit logs, which shows that they belong to different machines. */
export function portsShowDifferentLogs({ shownLog, port }: Serving): boolean {
  const onAdminPort = port?.logs?.logs ?? [];
  return shownLog !== null && onAdminPort.length > 0 && !onAdminPort.some(({ log }) => log === shownLog);
}

/** Says what cannot be checked on a replica that shows no process id. */
export function* uncheckedWithoutId({ name, shownLog, port }: Serving, hasHadLeak: boolean): Iterable<Finding> {
  const notChecked = (text: string): Finding =>
    finding('NOT_CHECKED', name, `${name} is older than dstack-node 0.5, so ${text}.`);
  if (hasHadLeak)
    yield notChecked(
      'it may certify the leaked keys of a running Nitro Enclave. If you have enclaves, upgrade that replica by replacing it with a new machine: see "Upgrade or change a setting" in docs/guides/adding-a-replica.md',
    );
  if (port === null) return;
  const bothPortsShowLog = shownLog !== null && Boolean(port.logs?.logs.length);
  yield bothPortsShowLog
    ? notChecked(
        'the only sign that its admin address and its url lead to the same machine is that both name the same audit log. A load balancer in front of those addresses would go unnoticed',
      )
    : notChecked('it is not known whether its admin address leads to the same machine as its url');
}

interface BackedUpAppEpoch {
  readonly appEpoch: number;
  readonly highest: number;
  /** 0, since a backup does not say when that epoch came into force. */
  readonly since: number;
}

/** The entries that app-epochs.json would have, as far as the folder's backups show them. */
export function appEpochsFromBackups(fleet: FleetFile): Map<string, BackedUpAppEpoch> {
  const known = new Map<string, BackedUpAppEpoch>();
  for (const [appId, appEpoch] of appEpochsInBackups(fleet)) {
    const highest = Math.max(appEpoch, known.get(appId)?.highest ?? 0);
    known.set(appId, { appEpoch, highest, since: 0 });
  }
  return known;
}

/**
 * Saves the audit log of each replica that shows no process id. Such a replica does not list its callers, so they must
 * be read from a saved copy of its log.
 */
export async function saveLogsOfOlderReplicas(run: Run, replicas: readonly Administered[]): Promise<void> {
  for (const replica of replicas) if (replica.id === null) await saveLogOf(run, replica);
}
