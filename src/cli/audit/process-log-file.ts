import { createReadStream } from 'node:fs';
import { stat } from 'node:fs/promises';
import { CommandError } from '../../lib/errors/command-error.ts';
import { FormatError } from '../../lib/errors/format-error.ts';
import { type ProcessAuditLog, readProcessLogs } from '../../kms/audit/process-logs.ts';

/** True for a file, a pipe or `-`, which hold the output of KMS processes. */
export async function isProcessLog(path: string): Promise<boolean> {
  const found = await stat(path).catch(() => null);
  return path === '-' || found?.isFile() === true || found?.isFIFO() === true;
}

/** @throws CommandError USAGE when it cannot be read, or has no records */
export async function processLogsIn(path: string): Promise<readonly ProcessAuditLog[]> {
  const name = path === '-' ? 'standard input' : path;
  const logs = await readProcessLogs(path === '-' ? process.stdin : createReadStream(path)).catch((cause: unknown) => {
    if (cause instanceof FormatError || (cause instanceof Error && 'syscall' in cause))
      throw new CommandError('USAGE', `cannot read ${name}: ${cause.message}`, { cause });
    throw cause;
  });
  if (logs.length > 0) return logs;
  throw new CommandError(
    'USAGE',
    `${name} has no lines with "msg":"audit": give the uncompressed output of a KMS with core.audit.insecure_no_disk and save it as UTF-8, or give the folder with the files audit-….jsonl`,
  );
}
