// Reads the backups in the fleet's folder, and compares the newest with the present state. A restore brings back the
// policy and the served epochs of its backup, so an old backup undoes what came after it.
import { existsSync, globSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { readBackup } from '../../kms/backup/backup-file.js';
import { hashesIn, readState } from '../../kms/backup/backup-state.js';
import { verifyBackup } from '../../kms/backup/signatures.js';
import { hasHolders } from '../../kms/backup/stored-backups.js';
import { isDatabaseUrl } from '../../kms/policy/database/database-url.js';
import { appEpochsOf } from '../../kms/policy/file/file-epochs.js';
import { policyDigest } from '../../kms/policy/file/policy-digest.js';
import type { PolicyParts } from '../../kms/policy/file/policy-format.js';
import { DstackError, orNull } from '../../lib/errors/base.js';
import { loadPolicyFile } from '../policy/edit.js';
import type { FleetFile } from './fleet-file.js';
import { readKept } from './run.js';
import { readWorkstationFile, WORKSTATION_FILE } from './workstation-file.js';

/** The path of each backup.json, oldest first. A folder that was renamed has no date, so it counts as older than the others. */
function backupsOf({ directory }: FleetFile): string[] {
  const isDated = (file: string): number => Number(/^backups\/\d{4}-[^/]*Z-root-/.test(file));
  return globSync('backups/*/backup.json', { cwd: directory })
    .toSorted()
    .toSorted((a, b) => isDated(a) - isDated(b))
    .map((file) => join(directory, file));
}

export const lastBackup = (fleet: FleetFile): string | null => backupsOf(fleet).at(-1) ?? null;

/**
 * Each application id in a backup, with its app epoch. For a damaged backup it returns null and does not throw, since
 * that must not prevent the next backup.
 */
function appEpochsIn(file: string): (readonly [string, number])[] | null {
  try {
    return [...(readState(readBackup(readKept(file)))?.served.appEpochs ?? [])];
  } catch {
    return null;
  }
}

/** Each application id with the app epoch that a backup has for it, oldest first. */
export const appEpochsInBackups = (fleet: FleetFile): (readonly [string, number])[] =>
  backupsOf(fleet).flatMap((file) => appEpochsIn(file) ?? []);

export const damagedBackups = (fleet: FleetFile): string[] => backupsOf(fleet).filter((file) => !appEpochsIn(file));

/**
 * The chain hashes of the roots in the newest backup. Returns null if there is no backup, and an empty list if it is
 * damaged or for other holders.
 */
export function rootsInLastBackup(fleet: FleetFile): readonly string[] | null {
  const file = lastBackup(fleet);
  if (file === null) return null;
  const verifiedHashes = (): string[] => {
    const backup = readBackup(readKept(file));
    verifyBackup(backup, null);
    if (readState(backup)?.isStripped) return [];
    if (fleet.config.backup !== null && !hasHolders(backup, fleet.config.backup)) return [];
    const hashes = hashesIn(backup);
    return backup.roots.flatMap((_, epoch) => hashes.hashAt(epoch) ?? []);
  };
  return orNull(DstackError, verifiedHashes) ?? [];
}

/**
 * Names the folder of a new backup by the time and its root epoch. People and commands take the name that sorts last
 * for the newest backup. So the time is always later than that of the last backup, even if a clock was once ahead.
 */
export function nextBackupFolder(fleet: FleetFile, rootEpoch: number): string {
  const time = new Date(Math.max(Date.now(), timeOfLastBackup(fleet) + 1));
  return join(fleet.directory, 'backups', `${time.toISOString().replaceAll(':', '')}-root-${rootEpoch}`);
}

/** The time in the name of the newest backup's folder, in milliseconds; 0 if there is none. */
function timeOfLastBackup(fleet: FleetFile): number {
  const name = basename(dirname(lastBackup(fleet) ?? ''));
  // The name has an ISO time without its colons, and then the root epoch.
  const isoTime = name.replace(/T(\d\d)(\d\d)(.*Z).*/, 'T$1:$2:$3');
  return Date.parse(isoTime) || 0;
}

/** The names of the machines whose files and tokens the newest backup has; null without a backup. */
export function machinesInLastBackup(fleet: FleetFile): readonly string[] | null {
  const file = lastBackup(fleet);
  if (file === null) return null;
  return orNull(DstackError, () => readWorkstationFile(join(dirname(file), WORKSTATION_FILE)))?.machines ?? [];
}

/** The name of the policy's copy in the folder of a backup. */
export const policyCopyName = (place: string): string => (isDatabaseUrl(place) ? 'policy.json' : basename(place));

/** The kind of change in the policy since the last backup. It is 'unsaved' if that backup has no policy. */
export type PolicyChange = 'nothing' | 'rules' | 'epochs' | 'unsaved' | 'unknown';

/**
 * Compares the present policy with its copy in the last backup. The result is 'epochs' if the root epoch or an app
 * epoch differs, 'rules' for any other difference, and 'unknown' if there is no backup or no policy to compare.
 */
export function sinceLastBackup(fleet: FleetFile, present: PolicyParts | undefined): PolicyChange {
  const [path] = fleet.policyFiles;
  const backup = lastBackup(fleet);
  if (path === undefined || present === undefined || backup === null) return 'unknown';
  const copy = join(dirname(backup), policyCopyName(path));
  if (!existsSync(copy)) return 'unsaved';
  const saved = loadPolicyFile(copy).review().parts;
  if (!isDeepStrictEqual(epochsIn(saved), epochsIn(present))) return 'epochs';
  return policyDigest(saved) === policyDigest(present) ? 'nothing' : 'rules';
}

/** The path of the policy file's copy in the last backup, if that copy has a higher revision than this one. */
export function newerPolicyInLastBackup(fleet: FleetFile, revision: number): string | undefined {
  const [path] = fleet.policyFiles;
  const backup = lastBackup(fleet);
  if (path === undefined || isDatabaseUrl(path) || backup === null) return undefined;
  const copy = join(dirname(backup), policyCopyName(path));
  return existsSync(copy) && loadPolicyFile(copy).number > revision ? copy : undefined;
}

/**
 * The current root epoch and the app epochs of a policy, for a comparison. App epoch 0 is left out, so that a newly
 * added application does not count as a change of epochs.
 */
function epochsIn({ general, apps }: PolicyParts): object {
  const raised = [...appEpochsOf(apps ?? new Map())].filter(([, epoch]) => epoch > 0);
  return { rootEpoch: general?.currentRootEpoch, appEpochs: new Map(raised) };
}
