import { invalidArgument } from '../../lib/errors/service-error.ts';
import type { RootRotation } from '../rotation/root-rotation.ts';
import type { ServedEpochs } from '../epochs/served-epochs.ts';
import type { KmsKeyDependencies } from '../release/release-kms-keys.ts';
import { MAX_BACKUP_EPOCHS, writeBackup } from './backup-file.ts';
import type { BackupPolicy } from './holders.ts';
import { sealBackup } from './seal.ts';
import { backupId } from './signatures.ts';
import type { Keyring } from '../keys/keyring.ts';
import { PARTIAL_RECORD, readState } from './backup-state.ts';

/** What the audit log says about a backup. */
export interface BackupRecord extends BackupPolicy {
  readonly id: string;
  readonly latestRootEpoch: number;
  /** Chain hash of its roots, hex. */
  readonly latestRootEpochHash: string;
}

export interface MadeBackup {
  /** Text of the backup file. */
  readonly backup: string;
  /** A sentence for each of its roots that is not registered, and for each peer with a later root or other holders. */
  readonly problems: string[];
  /** A sentence for each peer that could not be asked. */
  readonly warnings: string[];
}

export interface BackupDependencies extends Pick<KmsKeyDependencies, 'self' | 'rules' | 'tmpCaKey'> {
  readonly rotation: Pick<RootRotation, 'rootsToBackUp'>;
  readonly fleet: {
    readonly settingsDigest: Uint8Array;
    judgeBackup(keyring: Keyring, policy: BackupPolicy): Promise<Omit<MadeBackup, 'backup'>>;
  };
  readonly served: Pick<ServedEpochs, 'record'>;
  /** The name of this KMS; "" if it has none on record. */
  readonly domain: string;
  /** From the configuration; null when backups are off. */
  readonly backup: BackupPolicy | null;
  /** Resolves when the audit log has the record, or else the log of the process. */
  readonly audit: { appendBackup(peer: string, record: BackupRecord): Promise<void> };
  readonly random: (length: number) => Uint8Array;
  /** Unix seconds. */
  readonly clock: () => number;
}

/**
 * Admin.CreateBackup (spec/backup.md section 2). The administrator decides when, and nothing else.
 * @throws ServiceError
 */
export async function createBackup(
  peer: string,
  { backup: policy, self, rules, rotation, fleet, served, domain, tmpCaKey, audit, random, clock }: BackupDependencies,
): Promise<MadeBackup> {
  if (policy === null) throw invalidArgument('backups are off: the configuration of this KMS has no core.backup');
  if (rules.authorizer.development) throw invalidArgument('a KMS with a development policy exports no root keys');
  await self.check('kms_export_keys');
  const { keyring, problems } = await rotation.rootsToBackUp();
  const ofPeers = await fleet.judgeBackup(keyring, policy);
  const roots = keyring.epochs;
  if (roots.length > MAX_BACKUP_EPOCHS)
    throw invalidArgument(`a backup holds at most ${MAX_BACKUP_EPOCHS} root epochs`);
  const backup = await sealBackup(
    { tmpCaKey, roots },
    policy,
    { random, now: clock() },
    { served: served.record, domain, settings: fleet.settingsDigest },
  );
  const latestRootEpoch = roots.length - 1;
  const latestRootEpochHash = keyring.hashAt(latestRootEpoch) ?? '';
  await audit.appendBackup(peer, { id: backupId(backup), latestRootEpoch, latestRootEpochHash, ...policy });
  const warnings = [...ofPeers.warnings];
  if (readState(backup).served.isPartial) warnings.push(PARTIAL_RECORD);
  return { backup: writeBackup(backup), problems: [...problems, ...ofPeers.problems], warnings };
}
