import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { Admin } from '../../../../gen/dstack/kms/v1/admin_pb.ts';
import { messageChain } from '../../../lib/errors/base.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import { diagnosticsIn } from '../../../lib/errors/diagnostic.ts';
import { DurableFiles } from '../../../lib/files/durable-files.ts';
import type { BackupPolicy } from '../../../kms/backup/holders.ts';
import { hasHolders } from '../../../kms/backup/stored-backups.ts';
import { backupTable } from '../../../kms/config/backup-config.ts';
import { readKmsConfig } from '../../../kms/config/kms-config.ts';
import { valueAt } from '../../../lib/config/merge.ts';
import type { CommandResult } from '../../command-result.ts';
import type { AdminCall } from '../../shared/admin/admin-client.ts';
import { describeBackup } from './describe.ts';
import { regularFile } from '../../replace-file.ts';
import { intactBackup } from './inputs.ts';

/**
 * `dstack kms backup`. A backup without problems is confirmed to the KMS as stored.
 * @param holders those that the backup must be for; null for any
 * @param areHoldersSettled true if the caller knows that this KMS has the right holders, whichever its peers have
 */
export async function saveBackup(
  call: AdminCall,
  file: string,
  holders: BackupPolicy | null = null,
  areHoldersSettled = false,
): Promise<CommandResult> {
  if (file === '-') throw new CommandError('USAGE', '--output takes the name of a file');
  // It may be the only backup of another root.
  if (existsSync(file)) throw new CommandError('USAGE', `${file} exists: choose another name`);
  const target = regularFile(file);
  const { backup: text, problems: reported, warnings } = await call(Admin.method.createBackup);
  const isAboutHolders = (problem: string): boolean =>
    diagnosticsIn(problem).some(({ code }) => code === 'PEER_OTHER_HOLDERS');
  const problems = reported.filter((problem) => !areHoldersSettled || !isAboutHolders(problem));
  const backup = await intactBackup(text, 'the answer of the KMS', null);
  if (holders !== null && !hasHolders(backup, holders))
    throw new CommandError(
      'REFUSED',
      'nothing was written, since the KMS runs with other holders or another threshold than core.backup has: restart it',
    );
  try {
    await new DurableFiles().replace(target, text, 0o600);
    if ((await readFile(target, 'utf8')) !== text) throw new Error('it reads back differently');
  } catch (error) {
    throw new CommandError('USAGE', `cannot write ${file}: ${messageChain(error)}`);
  }
  if (problems.length > 0) {
    const result = describeBackup(`Wrote ${file}, but do not rely on it.`, backup, { file, problems });
    return { ...result, text: [...result.text, '', ...problems.map((problem) => `PROBLEM: ${problem}`)], status: 1 };
  }
  // The file is good, also if a full disk keeps the KMS from recording that.
  await confirmBackup(call, text).catch((error: unknown) =>
    warnings.push(`the KMS has not noted that this backup is stored: ${messageChain(error)}`),
  );
  const more = { file, ...(warnings.length > 0 && { warnings }) };
  const result = describeBackup(`Wrote ${file}. Give every holder a copy.`, backup, more);
  return { ...result, text: [...result.text, ...warnings.map((warning) => `warning: ${warning}`)] };
}

/** Tells a replica that this backup is stored. @throws CommandError */
export async function confirmBackup(call: AdminCall, backupText: string): Promise<void> {
  await call(Admin.method.acknowledge, { backup: backupText });
}

/** `core.backup` of a configuration; null for one that only says where the KMS listens. @throws CommandError USAGE */
export function configuredHolders(file: string): BackupPolicy | null {
  const table = valueAt(readKmsConfig(file).value, 'core.backup');
  if (table === undefined) return null;
  const { data } = backupTable.safeParse(table);
  if (data === undefined) throw new CommandError('USAGE', `core.backup of ${file} is not valid`);
  return data;
}
