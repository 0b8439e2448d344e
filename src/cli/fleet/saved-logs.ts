// audit/<name> has the verified copy of a machine's log, and audit/<name>/earlier-* those of its earlier disks.
import { existsSync, globSync } from 'node:fs';
import { join } from 'node:path';
import { Admin } from '../../../gen/dstack/kms/v1/admin_pb.js';
import { logDirectory, loggedEpochs } from '../../kms/audit/epoch-logs.js';
import { storedLogs } from '../../kms/audit/log-pages.js';
import { LogReader } from '../../kms/audit/log-reader.js';
import { readLogFile, releasesIn } from '../../kms/audit/read-log.js';
import type { LogRecord } from '../../kms/audit/segment.js';
import { segmentNames } from '../../kms/audit/segment-files.js';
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
  const show = (rootEpoch: number, text: string): void => terminalIo().err(`  ${name}, root epoch ${rootEpoch}: ${text}`);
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
    if (from > first) show(rootEpoch, `verified records ${from} to ${end.count} now, and ${first} to ${from - 1} earlier`);
  }
  return saved?.logs ?? null;
}

/** Returns the names of the machines, past and present, whose log is not saved. */
export async function saveAllLogs(run: Run, replicas: readonly Administered[]): Promise<string[]> {
  const { fleet, say } = run;
  const unread = [...run.without];
  for (const replica of replicas)
    if (!(await saveLogOf(run, replica).catch((error: unknown) => say(messageChain(error))))) unread.push(replica.name);
  for (const { name } of readMachines(fleet, 'retired')) if (!existsSync(logFolder(fleet, name))) unread.push(name);
  return unread;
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

/** The releases and rollbacks in all saved logs. */
export async function* savedRecords(fleet: FleetFile): AsyncIterable<LogRecord> {
  for (const folder of logFolders(fleet))
    for (const directory of (await loggedEpochs(folder).catch(() => [])).map((epoch) => logDirectory(folder, epoch)))
      for (const name of await segmentNames(directory)) yield* await releasesIn(directory, [name], new LogReader());
}

/** The highest app epoch that each version has had in the saved releases that match, by compose hash. */
export async function savedVersions(
  fleet: FleetFile,
  matches: (record: LogRecord) => boolean,
): Promise<Map<string, number>> {
  const versions = new Map<string, number>();
  for await (const record of savedRecords(fleet)) {
    const hash = String(record['composeHash']);
    if (matches(record) && /^[0-9a-f]{64}$/.test(hash))
      versions.set(hash, Math.max(versions.get(hash) ?? 0, Number(record['appEpoch']) >>> 0));
  }
  return versions;
}
