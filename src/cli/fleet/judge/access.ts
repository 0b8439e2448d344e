// Who besides the operator could decide about keys or administer a replica, and could the operator lose control?
import { BACKUP, type Finding, finding } from '../finding.ts';
import type { Machine } from '../folder/machines.ts';
import { commandDuring } from '../leak/open-leak.ts';
import type { Picture } from '../state/picture.ts';
import { namesOf, serves, type Serving } from '../state/replicas.ts';

export function* accessFindings(picture: Picture): Iterable<Finding> {
  yield* policyPinFindings(picture);
  for (const { name } of replicasWithLeakedToken(picture))
    yield finding(
      'LEAKED_TOKEN',
      name,
      `${name} has an admin token from before the leak of a root, so the thief may have that token. Replace this replica by one with a new token: see "Replace the admin token" in docs/guides/adding-a-replica.md`,
    );
  yield* unsavedMachineFindings(picture);
}

/** A policy service's single pinned CA gets a note, since a machine can never change the CAs that it pins. */
function* policyPinFindings({ fleet: { config } }: Picture): Iterable<Finding> {
  const { authApi } = config;
  if (authApi.type === 'webhook' && authApi.ca?.length === 1)
    yield finding(
      'NOTE',
      '',
      'The replicas pin no spare CA of the policy service. If its one CA is lost, you must replace every replica.',
    );
}

/** The replicas that serve a safe root, and share their admin token with a machine from before a leak. */
function replicasWithLeakedToken({ replicas, machines, retired, roots, firstSafeEpoch }: Picture): Serving[] {
  if (firstSafeEpoch === 0) return [];
  // A machine pins the newest root that was served when its files were written. The machines that replace the leaked
  // ones therefore pin the last leaked root. Only an earlier pin, or none, shows that a machine is from before the
  // leak.
  const earlierRoots = roots.slice(0, firstSafeEpoch - 1).map(({ k256_pubkey }) => k256_pubkey);
  const isFromBeforeLeak = ({ expectedRoot }: Machine): boolean =>
    expectedRoot === null || earlierRoots.includes(expectedRoot);
  const leakedTokenHashes = [...machines, ...retired]
    .filter(isFromBeforeLeak)
    .flatMap(({ tokenHash }) => tokenHash ?? []);
  return replicas
    .filter(serves)
    .filter(({ rootEpoch, tokenHash }) => rootEpoch >= firstSafeEpoch && leakedTokenHashes.includes(tokenHash ?? ''));
}

/**
 * Reports the machines whose files the last backup lacks. `rootBackupFindings` reports a fleet that has
 * no backup.
 */
function* unsavedMachineFindings({ fleet, leak, machines, machinesInLastBackup }: Picture): Iterable<Finding> {
  if (fleet.config.backup === null || machinesInLastBackup === null) return;
  const unsaved = machines.filter(({ name }) => !machinesInLastBackup.includes(name));
  if (unsaved.length > 0)
    yield finding(
      'CONTROL_NOT_SAVED',
      '',
      `the last backup lacks the files of ${namesOf(unsaved)}, so you could not recover them after the loss of this folder`,
      commandDuring(leak, BACKUP),
    );
}
