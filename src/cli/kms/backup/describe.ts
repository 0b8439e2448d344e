import type { Backup } from '../../../kms/backup/backup-file.ts';
import { readState } from '../../../kms/backup/backup-state.ts';
import { backupId } from '../../../kms/backup/signatures.ts';
import type { CommandResult } from '../../command-result.ts';
import { table } from '../../table.ts';

/** @param more further members of the JSON result */
export function describeBackup(headline: string, backup: Backup, more: object): CommandResult {
  const { threshold } = backup;
  const id = backupId(backup);
  const created = new Date(backup.createdAt * 1000).toISOString();
  const roots = backup.roots.map(({ k256Pubkey }) => k256Pubkey);
  const holders = backup.holders.map(({ name, recipient }) => ({ name, recipient }));
  const domain = readState(backup).domain;
  const rows = [
    ['backup', id],
    ['created', created],
    ...roots.map((root, epoch) => [`root epoch ${epoch}`, root]),
    ...(domain ? [['domain', domain]] : []),
    ['holders', `any ${threshold} of ${holders.map(({ name }) => name).join(', ')}`],
  ];
  return {
    text: [headline, '', ...table(rows)],
    json: { id, created, roots, threshold, holders, ...(domain && { domain }), ...more },
  };
}
