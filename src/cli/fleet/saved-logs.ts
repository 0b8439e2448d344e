// audit/<name> has the verified copy of a machine's log, and audit/<name>/earlier-* those of its earlier disks.
import { globSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { Admin } from '../../../gen/dstack/kms/v1/admin_pb.js';
import { logDirectory } from '../../kms/audit/epoch-logs.js';
import type { Fact } from '../../kms/audit/log-facts.js';
import { storedLogs } from '../../kms/audit/log-pages.js';
import { readLogFile } from '../../kms/audit/read-log.js';
import { type LogSummary, summarize } from '../../kms/audit/summary.js';
import { SUMMARY_FILE } from '../../kms/audit/summary-file.js';
import { messageChain } from '../../lib/errors/base.js';
import { type SavedLog, saveLogs } from '../audit/fetch-logs.js';
import { terminalIo } from '../terminal-io.js';
import type { FleetFile } from './fleet-file.js';
import { readMachines } from './machines.js';
import type { Administered } from './replicas.js';
import { refused, type Run } from './run.js';
import { trustedRoots } from './trusted-roots.js';

/** Milliseconds between two lines of progress. */
const PROGRESS_MS = 5_000;

/** A retired machine's folder may end in a number, which its name lacks. */
export const logFolder = ({ directory }: FleetFile, name: string): string =>
  join(directory, 'audit', name.replace(/\.\d+$/, ''));

export function logFolders({ directory }: FleetFile): string[] {
  return globSync(['audit/*', 'audit/*/earlier-*'], { cwd: directory }).map((folder) => join(directory, folder));
}

/** null if that KMS does not serve its log. @throws CommandError REFUSED unless the log verifies */
export async function saveLogOf(
  { fleet, say }: Run,
  { name, port }: Administered,
): Promise<readonly SavedLog[] | null> {
  say(`Saving and verifying the audit log of ${name}.`);
  const roots = trustedRoots(fleet).map(({ k256_pubkey }) => k256_pubkey);
  const show = (rootEpoch: number, text: string): void =>
    terminalIo().err(`  ${name}, root epoch ${rootEpoch}: ${text}`);
  let shownAt = performance.now();
  const saved = await saveLogs(port.call, logFolder(fleet, name), roots, (step, rootEpoch, record, of) => {
    if (performance.now() - shownAt < PROGRESS_MS) return;
    shownAt = performance.now();
    show(rootEpoch, `${step} record ${record}${of >= record ? ` of ${of}` : ''}`);
  });
  for (const note of saved?.notes ?? []) say(`Warning: ${name}: ${note}.`);
  if (saved !== null && saved.problems.length > 0)
    throw refused(`the audit log of ${name} does not verify:`, ...saved.problems);
  for (const { rootEpoch, first, from, end } of saved?.logs ?? []) {
    if (first > 1) show(rootEpoch, `warning: records 1 to ${first - 1} are gone, and not all were verified here`);
    if (from > first)
      show(rootEpoch, `verified records ${from} to ${end.count} now, and ${first} to ${from - 1} earlier`);
  }
  return saved?.logs ?? null;
}

/** Returns the names of the machines, past and present, of whose log a part or all is not saved. */
export async function saveAllLogs(run: Run, replicas: readonly Administered[]): Promise<string[]> {
  const { fleet, say } = run;
  const unread = [...run.without];
  for (const replica of replicas)
    if (!(await saveLogOf(run, replica).catch((error: unknown) => say(messageChain(error))))) unread.push(replica.name);
  for (const { name } of [...replicas, ...readMachines(fleet, 'retired')]) {
    const summaries = [...(await summariesIn([logFolder(fleet, name)])).values()];
    if (summaries.length === 0 || summaries.some(({ isWhole }) => !isWhole)) unread.push(name);
  }
  return [...new Set(unread)];
}

/** True for a replica that runs on an earlier state of its disk, or whose log was rewritten. */
export async function lacksSaved(fleet: FleetFile, { name, port }: Administered): Promise<boolean> {
  const folder = logFolder(fleet, name);
  const saved = (await storedLogs(folder).catch(() => [])).at(-1);
  const served = port.logs?.logs.find(({ log }) => log === saved?.log);
  // Its retention may have removed that file since.
  if (saved === undefined || served === undefined || served.firstFile > saved.lastFile) return false;
  const { rootEpoch, lastFile: file } = saved;
  const bytes = await readLogFile(logDirectory(folder, rootEpoch), file);
  const offset = bytes.lastIndexOf('\n', -2) + 1;
  const { data } = await port.call(Admin.method.readAuditLog, { rootEpoch, file, offset });
  return !bytes.subarray(offset).equals(data.subarray(0, bytes.length - offset));
}

/** By the folder of each log. A summary counts even if all files of its log have left. */
async function summariesIn(folders: readonly string[]): Promise<Map<string, LogSummary>> {
  const summaries = new Map<string, LogSummary>();
  for (const cwd of folders)
    for (const log of new Set(globSync(`{,epoch-*/}{audit-*.jsonl,${SUMMARY_FILE}}`, { cwd }).map(dirname)))
      summaries.set(join(cwd, log), await summarize(join(cwd, log)));
  return summaries;
}

/** The confirmed rollbacks of applications in all saved logs. */
export async function savedRollbacks(fleet: FleetFile): Promise<Fact<'rollback'>[]> {
  return [...(await summariesIn(logFolders(fleet))).values()].flatMap(({ facts }) => facts.of('rollback'));
}

/** The highest app epoch that each matching version has had in the saved logs, by compose hash. */
export async function savedVersions(
  { fleet, say }: Run,
  matches: (version: Fact<'version'>) => boolean,
): Promise<Map<string, number>> {
  const versions = new Map<string, number>();
  for (const [directory, { facts, isWhole }] of await summariesIn(logFolders(fleet))) {
    if (!isWhole)
      say(`Warning: a part of the log in ${directory} was never read, so a version that had the keys may be missing.`);
    for (const { composeHash, highestAppEpoch } of facts.of('version').filter(matches))
      versions.set(composeHash, Math.max(versions.get(composeHash) ?? 0, highestAppEpoch));
  }
  return versions;
}
