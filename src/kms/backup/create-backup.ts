import { invalidArgument } from '../../errors/service-error.js';
import type { KmsKeyDependencies } from '../release-kms-keys.js';
import { MAX_BACKUP_EPOCHS, writeBackup } from './backup-file.js';
import type { BackupPolicy } from './holders.js';
import { sealBackup } from './seal.js';
import { backupId } from './signatures.js';

/** What the audit log says about a backup. */
export interface BackupRecord extends BackupPolicy {
  readonly id: string;
  readonly latestRootEpoch: number;
}

export interface BackupDependencies extends Pick<KmsKeyDependencies, 'self' | 'rules' | 'keyring' | 'tmpCaKey'> {
  /** From the configuration; null when backups are off. */
  readonly backup: BackupPolicy | null;
  /** As `ReleaseLog.append`: no record, no backup. */
  readonly audit: { appendBackup(peer: string, record: BackupRecord): Promise<void> };
  readonly random: (length: number) => Uint8Array;
  /** Unix seconds. */
  readonly clock: () => number;
}

/**
 * Admin.CreateBackup (spec/backup.md section 2). The administrator decides when, and nothing else.
 * @returns the text of the backup file
 * @throws ServiceError
 */
export async function createBackup(
  peer: string,
  { backup: policy, self, rules, keyring, tmpCaKey, audit, random, clock }: BackupDependencies,
): Promise<string> {
  const roots = keyring.epochs;
  if (policy === null) throw invalidArgument('backups are off: the configuration of this KMS has no core.backup');
  if (rules.authorizer.development) throw invalidArgument('a KMS with a development policy exports no root keys');
  if (roots.length > MAX_BACKUP_EPOCHS)
    throw invalidArgument(`a backup holds at most ${MAX_BACKUP_EPOCHS} root epochs`);
  await self.check('kms_export_keys');
  const backup = await sealBackup({ tmpCaKey, roots }, policy, { random, now: clock() });
  await audit.appendBackup(peer, { id: backupId(backup), latestRootEpoch: roots.length - 1, ...policy });
  return writeBackup(backup);
}
