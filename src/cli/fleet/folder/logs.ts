// audit/<name> has the verified copy of a machine's log. When the machine's log no longer continues that copy, as after
// the loss of a disk, the copy is set aside in audit/<name>/earlier-*. The operator puts archived files into
// audit/<name>/returned to fill a gap.
import { existsSync, globSync } from 'node:fs';
import { dirname, join, relative, sep } from 'node:path';
import { z } from 'zod';
import { type Fact, factSchema, type LogFacts } from '../../../kms/audit/log-facts.ts';
import { headerOfFile } from '../../../kms/audit/read-log.ts';
import { type LogSummary, summarize } from '../../../kms/audit/summary.ts';
import { SUMMARY_FILE } from '../../../kms/audit/summary-file.ts';
import { inCopy, mergeFiles } from '../../audit/copy-logs.ts';
import { withLogProgress } from '../../audit/log-progress.ts';
import { keepJson, readKeptJson } from '../../shared/fleet-folder/disk.ts';
import { auditFolder, type Folder, logFolder } from '../../shared/fleet-folder/paths.ts';

const CALLERS = 'callers.json';
const callersSchema = z.object({ callers: z.array(factSchema) });

export const hasLogFolder = (fleet: Folder, name: string): boolean => existsSync(logFolder(fleet, name));

/** Every folder with saved audit logs: one for each machine, and one for each copy that was set aside. */
export function logFolders({ directory }: Folder): string[] {
  return globSync(['audit/*', 'audit/*/earlier-*'], { cwd: directory }).map((folder) => join(directory, folder));
}

/** The files of one log in those subfolders of a machine's folder that match the pattern. */
async function filesOfLog(log: LogSummary['log'], folder: string, pattern: string): Promise<string[]> {
  const found: string[] = [];
  for (const name of globSync(`${pattern}/**/audit-*.jsonl`, { cwd: folder })) {
    const path = join(folder, name);
    if ((await headerOfFile(path))?.log === log) found.push(path);
  }
  return found;
}

/** The saved copy of one audit log. */
export interface LogCopy {
  readonly path: string;
  readonly summary: LogSummary;
  /** The name of the machine that wrote it. */
  readonly machine: string;
  /** True if it is in a folder earlier-*, where a copy is put when the machine's log no longer continues it. */
  readonly isSetAside: boolean;
}

/** Finds the copies of one machine's logs, or of all machines'. It leaves out a set-aside copy that another one continues. */
export async function logCopies(fleet: Folder, name?: string): Promise<LogCopy[]> {
  const partsBelowAudit = (path: string): string[] => relative(auditFolder(fleet), path).split(sep);
  const folders = logFolders(fleet).filter((folder) => name === undefined || partsBelowAudit(folder)[0] === name);
  const copies = [...(await summariesIn(folders))].map(([path, summary]) => {
    const [machine = '', subfolder = ''] = partsBelowAudit(path);
    return { path, summary, machine, isSetAside: subfolder.startsWith('earlier-') };
  });
  const isContinued = ({ summary }: LogCopy): boolean =>
    copies.some(
      (other) => other.summary.log === summary.log && (other.summary.count > summary.count || !other.isSetAside),
    );
  return copies.filter((copy) => !(copy.isSetAside && isContinued(copy)));
}

/**
 * The summary of each audit log in these folders, by the log's own folder. A log whose files are all archived is found
 * by its summary file.
 */
export async function summariesIn(folders: readonly string[]): Promise<Map<string, LogSummary>> {
  const summaries = new Map<string, LogSummary>();
  for (const cwd of folders)
    for (const log of new Set(globSync(`{,epoch-*/}{audit-*.jsonl,${SUMMARY_FILE}}`, { cwd }).map(dirname)))
      summaries.set(join(cwd, log), await withLogProgress('Summarizing', () => summarize(join(cwd, log))));
  return summaries;
}

/**
 * Merges the returned files of a log into its copy, and with them the parts of that log that were set aside. Returns
 * false if no file of that log was returned.
 */
export async function mergeReturnedFiles(fleet: Folder, { path, summary, machine }: LogCopy): Promise<boolean> {
  const folder = join(auditFolder(fleet), machine);
  const returned = await filesOfLog(summary.log, folder, 'returned');
  if (returned.length === 0) return false;
  await inCopy(folder, async () => {
    const setAside = await filesOfLog(summary.log, folder, 'earlier-*');
    await mergeFiles(path, [...returned, ...setAside]);
  });
  return true;
}

/**
 * Reads the callers in this folder's callers.json. A damaged file counts as empty, since it must not hold up the
 * response to a leak. The gap is reported either way.
 */
export function listedCallers(folder: string): Fact<'caller'>[] {
  try {
    return readKeptJson(join(folder, CALLERS), callersSchema)?.callers.filter((fact) => fact.kind === 'caller') ?? [];
  } catch {
    return [];
  }
}

export function saveListedCallers(folder: string, callers: LogFacts['all']): Promise<void> {
  return keepJson(join(folder, CALLERS), { callers });
}
