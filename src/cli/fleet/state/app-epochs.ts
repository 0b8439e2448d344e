// app-epochs.json has the app epochs and leak records that the commands have seen in force. The replicas know them too,
// but a restored one has forgotten, and a lost one cannot be asked.
import { isDeepStrictEqual } from 'node:util';
import type { PolicyParts } from '../../../kms/policy/file/policy-format.ts';
import type { FleetFile } from '../../shared/fleet-file/fleet-file.ts';
import { hasAppEpochsFile, type KnownAppEpoch, recordsOf, saveAppEpochs } from '../../shared/fleet-folder/records.ts';
import { appEpochsInBackups } from '../backup/last-backup.ts';
import { savedRollbacks } from '../logs/saved-logs.ts';

/** The app epoch and the leak record of an application in a policy. */
interface InForce {
  readonly appEpoch: number;
  readonly leak?: KnownAppEpoch['leak'];
}

/** The entries of app-epochs.json, by application id. */
export const knownAppEpochs = (fleet: FleetFile): Map<string, KnownAppEpoch> => recordsOf(fleet).appEpochs;

/** Gives a folder without app-epochs.json the entries that its backups show. They do not say since when an epoch holds. */
export async function migrateAppEpochs(fleet: FleetFile): Promise<void> {
  if (hasAppEpochsFile(fleet)) return;
  const known = new Map<string, KnownAppEpoch>();
  for (const [appId, appEpoch] of appEpochsInBackups(fleet))
    known.set(appId, { appEpoch, highest: Math.max(appEpoch, known.get(appId)?.highest ?? 0), since: 0 });
  if (known.size > 0) await saveAppEpochs(fleet, known);
}

/** Each application id in a policy, with its app epoch and leak record. An entry that cannot be read is left out. */
export function epochsInPolicy(apps: PolicyParts['apps'] | undefined): [string, InForce][] {
  return [...(apps ?? [])].flatMap(([appId, entry]): [string, InForce][] =>
    typeof entry === 'string' ? [] : [[appId, { appEpoch: entry.currentAppEpoch, leak: entry.leak }]],
  );
}

/**
 * Records each of these app epochs and leak records that differs from the recorded one. Call it only for a policy that
 * is in force and has not gone back, since the record is what later policies are compared with.
 * @param clockAhead the milliseconds by which the replicas' clock is ahead of this machine's
 */
export async function noteAppEpochs(
  fleet: FleetFile,
  inForce: readonly (readonly [string, InForce])[],
  clockAhead = 0,
): Promise<void> {
  const known = knownAppEpochs(fleet);
  const changed = inForce.filter(([appId, { appEpoch, leak }]) => {
    const before = known.get(appId);
    return appEpoch !== (before?.appEpoch ?? 0) || !isDeepStrictEqual(leak, before?.leak);
  });
  for (const [appId, now] of changed) {
    const highest = Math.max(now.appEpoch, known.get(appId)?.highest ?? 0);
    known.set(appId, { ...now, highest, since: Date.now() + clockAhead });
  }
  if (changed.length > 0 || !hasAppEpochsFile(fleet)) await saveAppEpochs(fleet, known);
}

/**
 * Records which audit logs exist when the steps after an application's leak end. A repeated run compares this list with
 * the logs that exist then, to notice that one was lost.
 */
export async function noteLogsAfterLeak(fleet: FleetFile, appId: string, logs: readonly string[]): Promise<void> {
  const known = knownAppEpochs(fleet);
  const entry = known.get(appId);
  if (entry !== undefined) known.set(appId, { ...entry, logs });
  await saveAppEpochs(fleet, known);
}

export interface RolledBackApp extends KnownAppEpoch {
  readonly appId: string;
}

/**
 * Finds the applications whose entry in the policy has a lower app epoch than app-epochs.json, or has lost a part of
 * its leak record. An application is left out if a saved log shows that an administrator has since confirmed the
 * rollback to that app epoch.
 */
export async function rolledBackApps(fleet: FleetFile, policy: PolicyParts | undefined): Promise<RolledBackApp[]> {
  const known = knownAppEpochs(fleet);
  if (policy === undefined || known.size === 0) return [];
  const inPolicy = new Map(epochsInPolicy(policy.apps));
  const behind = [...known].flatMap(([appId, before]) => {
    const now = inPolicy.get(appId);
    return now !== undefined && isBehind(now, before) ? [{ appId, before, now }] : [];
  });
  if (behind.length === 0) return [];
  const confirmations = await savedRollbacks(fleet);
  const unconfirmed = behind.filter(
    ({ appId, before, now }) =>
      !confirmations.some((one) => one.appId === appId && one.to === now.appEpoch && one.time >= before.since),
  );
  return unconfirmed.map(({ appId, before, now }) => ({
    ...before,
    appId,
    highest: Math.max(before.highest, now.appEpoch),
  }));
}

/** True if the entry now has a lower app epoch than before, or has lost a part of its leak record. */
function isBehind(now: InForce, before: InForce): boolean {
  if (now.appEpoch < before.appEpoch) return true;
  if (before.leak === undefined) return false;
  if (before.leak.appEpoch > (now.leak?.appEpoch ?? -1)) return true;
  return before.leak.composeHashes.some((hash) => !now.leak?.composeHashes.includes(hash));
}
