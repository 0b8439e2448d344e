import { CommandError } from '../../../lib/errors/command-error.ts';
import { type CommandIo, readInput } from '../../command-io.ts';
import type { CommandResult } from '../../command-result.ts';
import { describeBackup } from './describe.ts';
import { intactBackup, ownShare, strippedRecord, warnOfFirstFormat } from './inputs.ts';
import { PARTIAL_RECORD, readState } from '../../../kms/backup/backup-state.ts';

export interface VerifyBackupOptions {
  /** Lower-case hex. */
  readonly expectedRoot: string;
  readonly identity?: string;
}

/** `dstack kms verify-backup`. */
export async function verifyBackupFile(
  file: string,
  { expectedRoot, identity }: VerifyBackupOptions,
  io: CommandIo,
): Promise<CommandResult> {
  const backup = await intactBackup(await readInput(file, io), file, expectedRoot);
  const stripped = strippedRecord(backup, file);
  if (stripped !== null) throw new CommandError('REFUSED', stripped);
  warnOfFirstFormat(backup, io);
  if (readState(backup).served.isPartial) io.err(`warning: ${PARTIAL_RECORD}`);
  const holder = identity === undefined ? null : (await ownShare(backup, identity, io)).name;
  const share = holder === null ? 'No share was checked.' : `Your key opens the share of ${holder}.`;
  return describeBackup(`The backup is intact and signed by the expected root. ${share}`, backup, { holder });
}
