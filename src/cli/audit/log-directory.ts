import { CommandError } from '../../lib/errors/command-error.ts';
import { FileError } from '../../lib/files/read-file.ts';
import { logDirectories } from '../../kms/audit/epoch-logs.ts';

/**
 * Runs `read` on the folders of the audit logs in `directory`, oldest first.
 * @throws CommandError USAGE when there is none, or one is not readable
 */
export async function onLog<T>(directory: string, read: (logs: readonly string[]) => Promise<T>): Promise<T> {
  try {
    const logs = await logDirectories(directory);
    if (logs.length === 0)
      throw new CommandError(
        'USAGE',
        `${directory} contains no audit log: name the folder with the files audit-….jsonl`,
      );
    return await read(logs);
  } catch (cause) {
    if (cause instanceof FileError || (cause instanceof Error && 'syscall' in cause))
      throw new CommandError('USAGE', `cannot read ${directory}: ${cause.message}`, { cause });
    throw cause;
  }
}
