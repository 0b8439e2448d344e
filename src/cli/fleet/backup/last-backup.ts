// Reads the backups in the fleet's folder, and compares the newest with the present state. A restore brings back the
// policy and the served epochs of its backup, so an old backup undoes what came after it.
import { isDeepStrictEqual } from 'node:util';
import { readBackup } from '../../../kms/backup/backup-file.ts';
import { hashesIn, readState } from '../../../kms/backup/backup-state.ts';
import { verifyBackup } from '../../../kms/backup/signatures.ts';
import { hasHolders } from '../../../kms/backup/stored-backups.ts';
import { appEpochsOf } from '../../../kms/policy/file/file-epochs.ts';
import { policyDigest } from '../../../kms/policy/file/policy-digest.ts';
import type { PolicyParts } from '../../../kms/policy/file/policy-format.ts';
import { DstackError, orNull } from '../../../lib/errors/base.ts';
import { loadPolicyFile } from '../../policy/edit.ts';
import type { FleetFile } from '../../shared/fleet-file/fleet-file.ts';
import { backupsOf, folderOfBackup, lastBackup, policyInBackup, readBackupText } from '../folder/backups.ts';
import { readWorkstationFile } from '../folder/workstation.ts';

/**
 * Each application id in a backup, with its app epoch. For a damaged backup it returns null and does not throw, since
 * that must not prevent the next backup.
 */
function appEpochsIn(file: string): (readonly [string, number])[] | null {
  try {
    return [...readState(readBackup(readBackupText(file))).served.appEpochs];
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
    const backup = readBackup(readBackupText(file));
    verifyBackup(backup, null);
    if (readState(backup).isStripped) return [];
    if (fleet.config.backup !== null && !hasHolders(backup, fleet.config.backup)) return [];
    const hashes = hashesIn(backup);
    return backup.roots.flatMap((_, epoch) => hashes.hashAt(epoch) ?? []);
  };
  return orNull(DstackError, verifiedHashes) ?? [];
}

/** The names of the machines whose files and tokens the newest backup has; null without a backup. */
export function machinesInLastBackup(fleet: FleetFile): readonly string[] | null {
  const file = lastBackup(fleet);
  if (file === null) return null;
  return orNull(DstackError, () => readWorkstationFile(folderOfBackup(file)))?.machines ?? [];
}

/** The kind of change in the policy since the last backup. It is 'unsaved' if that backup has no policy. */
export type PolicyChange = 'nothing' | 'rules' | 'epochs' | 'unsaved' | 'unknown';

/**
 * Compares the present policy with its copy in the last backup. The result is 'epochs' if the root epoch or an app
 * epoch differs, 'rules' for any other difference, and 'unknown' if there is no backup or no policy to compare.
 */
export function sinceLastBackup(fleet: FleetFile, present: PolicyParts | undefined): PolicyChange {
  const path = fleet.policy;
  const backup = lastBackup(fleet);
  if (path === null || present === undefined || backup === null) return 'unknown';
  const copy = policyInBackup(backup, path);
  if (copy === null) return 'unsaved';
  const saved = loadPolicyFile(copy).review().parts;
  if (!isDeepStrictEqual(epochsIn(saved), epochsIn(present))) return 'epochs';
  return policyDigest(saved) === policyDigest(present) ? 'nothing' : 'rules';
}

/**
 * The current root epoch and the app epochs of a policy, for a comparison. App epoch 0 is left out, so that a newly
 * added application does not count as a change of epochs.
 */
function epochsIn({ general, apps }: PolicyParts): object {
  const raised = [...appEpochsOf(apps ?? new Map())].filter(([, epoch]) => epoch > 0);
  return { rootEpoch: general?.currentRootEpoch, appEpochs: new Map(raised) };
}
