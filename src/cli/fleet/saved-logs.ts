// audit/<name> has the verified copy of a machine's log, and audit/<name>/earlier-* those of its earlier disks.
import { existsSync, globSync } from 'node:fs';
import { dirname, join, relative, sep } from 'node:path';
import { Admin } from '../../../gen/dstack/kms/v1/admin_pb.js';
import { logDirectory } from '../../kms/audit/epoch-logs.js';
import type { Fact, LogFacts } from '../../kms/audit/log-facts.js';
import { storedLogs } from '../../kms/audit/log-pages.js';
import { headerOfFile, readLogFile } from '../../kms/audit/read-log.js';
import { type LogSummary, summarize } from '../../kms/audit/summary.js';
import { SUMMARY_FILE } from '../../kms/audit/summary-file.js';
import { messageChain } from '../../lib/errors/base.js';
import { inCopy, mergeFiles } from '../audit/copy-logs.js';
import { type SavedLog, saveLogs } from '../audit/fetch-logs.js';
import { verifiedPart } from '../audit/verified-part.js';
import { terminalIo } from '../terminal-io.js';
import { type Finding, finding } from './finding.js';
import type { FleetFile } from './fleet-file.js';
import { keepListedCallers, listedCallers } from './listed-callers.js';
import { type Machine, readMachines } from './machines.js';
import type { Administered } from './replicas.js';
import { keep, refused, type Run, warn } from './run.js';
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
export async function saveLogOf(run: Run, { id, name, port }: Administered): Promise<readonly SavedLog[] | null> {
  const { fleet, say } = run;
  const folder = logFolder(fleet, name);
  say(`Saving and verifying the audit log of ${name}.`);
  const roots = trustedRoots(fleet).map(({ k256_pubkey }) => k256_pubkey);
  const show = (rootEpoch: number, text: string): void =>
    terminalIo().err(`  ${name}, root epoch ${rootEpoch}: ${text}`);
  let shownAt = performance.now();
  const saved = await saveLogs(port.call, folder, roots, (step, rootEpoch, record, of) => {
    if (performance.now() - shownAt < PROGRESS_MS) return;
    shownAt = performance.now();
    show(rootEpoch, `${step} record ${record}${of >= record ? ` of ${of}` : ''}`);
  });
  for (const note of saved?.notes ?? []) say(`Warning: ${name}: ${note}.`);
  const [hasGap, problems] = [await warnOfGaps(run, name), saved?.problems ?? []];
  // A replica before 0.5 has no id, and lists no callers.
  if (id !== null && (hasGap || problems.length > 0))
    await keepListedCallers(port.call, folder).catch((error: unknown) => {
      const text = `${name} has not listed its callers (${messageChain(error)}). Keep its disk, or repeat this command while it runs.`;
      warn(run, finding('LOG_INCOMPLETE', name, text));
    });
  if (problems.length > 0)
    throw refused(
      `the audit log of ${name} does not verify:`,
      ...problems,
      `If a saved file is damaged, put a good copy in its place. Without one, rename ${folder} to ${name}.damaged, so that the next run copies what the KMS still has.`,
    );
  for (const { rootEpoch, first, from, end } of saved?.logs ?? []) {
    if (first > 1 && !hasGap) {
      const text = `the log of ${name} is verified only from record ${first} on.`;
      warn(run, finding('LOG_INCOMPLETE', name, [text, putBack(folder)]));
    }
    if (from > first)
      show(rootEpoch, `verified records ${from} to ${end.count} now, and ${first} to ${from - 1} earlier`);
  }
  return saved?.logs ?? null;
}

/** Returns false, with a warning, where `saveLogOf` fails. */
export async function trySaveLogOf(run: Run, replica: Administered): Promise<boolean> {
  try {
    return (await saveLogOf(run, replica)) !== null;
  } catch (error) {
    warn(run, finding('LOG_INCOMPLETE', replica.name, messageChain(error)));
    return false;
  }
}

/** Returns the names of the machines, past and present, of whose log a part or all is not saved. */
export async function saveAllLogs(run: Run, replicas: readonly Administered[]): Promise<string[]> {
  const { fleet } = run;
  const unread = [...run.without];
  for (const replica of replicas) if (!(await trySaveLogOf(run, replica))) unread.push(replica.name);
  for (const { name } of [...replicas, ...readMachines(fleet, 'retired')]) {
    const summaries = [...(await summariesIn([logFolder(fleet, name)])).values()];
    if (summaries.length === 0 || summaries.some(({ isWhole }) => !isWhole)) unread.push(name);
  }
  return [...new Set(unread)];
}

const putBack = (folder: string): string =>
  `If you have its archived files audit-….jsonl, copy them into the new folder ${join(folder, 'returned')} and run \`dstack fleet backup\`.`;

/** Merges the files in audit/<name>/returned into their logs, and with them the parts of those logs that were set aside. */
export async function mergeReturned({ fleet, say }: Run): Promise<void> {
  for (const [path, { log }, machine] of await savedLogs(fleet)) {
    const cwd = join(fleet.directory, 'audit', machine);
    const filesIn = async (folders: string): Promise<string[]> => {
      const found: string[] = [];
      for (const name of globSync(`${folders}/**/audit-*.jsonl`, { cwd }))
        if ((await headerOfFile(join(cwd, name)))?.log === log) found.push(join(cwd, name));
      return found;
    };
    const returned = await filesIn('returned');
    if (returned.length === 0) continue;
    await inCopy(cwd, async () => mergeFiles(path, [...returned, ...(await filesIn('earlier-*'))]));
    say(`The returned files are merged into ${path}, except any whose next file is missing.`);
  }
}

/** Returns true if the summary of a saved log lacks records. Without a name, it looks at all machines, past and present. */
export async function warnOfGaps(run: Run, name?: string): Promise<boolean> {
  const gaps = await logGaps(run.fleet, name);
  for (const gap of gaps) warn(run, gap);
  return gaps.length > 0;
}

export async function logGaps(fleet: FleetFile, name?: string): Promise<Finding[]> {
  const gaps: Finding[] = [];
  for (const [path, { isWhole, count }, machine] of await savedLogs(fleet, name)) {
    if (isWhole && count >= (await verifiedPart(path, null)).end.count) continue;
    const text = [
      `some records of the log of ${machine} are not known here, so the response to a leak may miss a version or an app epoch.`,
      putBack(join(fleet.directory, 'audit', machine)),
      'If a command for a leak has warned of this gap, repeat it with the same options before you allow a new version. Never allow a version from before a leak again.',
    ];
    gaps.push(finding('LOG_INCOMPLETE', machine, text));
  }
  return gaps;
}

const partsOf = ({ directory }: FleetFile, path: string): string[] =>
  relative(join(directory, 'audit'), path).split(sep);
const isAside = (fleet: FleetFile, path: string): boolean => partsOf(fleet, path)[1]?.startsWith('earlier-') === true;

async function savedLogs(fleet: FleetFile, name?: string): Promise<[path: string, LogSummary, machine: string][]> {
  const folders = logFolders(fleet).filter((folder) => name === undefined || partsOf(fleet, folder)[0] === name);
  const summaries = [...(await summariesIn(folders))];
  // The beginning of a log that was set aside is mended where that log goes on.
  const goesOn = ({ log, count }: LogSummary): boolean =>
    summaries.some(([path, other]) => other.log === log && (other.count > count || !isAside(fleet, path)));
  return summaries
    .filter(([path, summary]) => !(isAside(fleet, path) && goesOn(summary)))
    .map(([path, summary]) => [path, summary, partsOf(fleet, path)[0] ?? '']);
}

const unsavedFile = ({ folder }: Machine): string => join(folder, 'log-not-saved');

/** Nobody can save the end of this machine's log any more. */
export const noteUnsavedLog = (machine: Machine): Promise<void> => keep(unsavedFile(machine), '');

/** A machine that is set up a second time has lost its disk, perhaps before any of its log was saved. */
export function noteSetup(machine: Machine): Promise<void> {
  const path = join(machine.folder, 'set-up');
  return existsSync(path) ? noteUnsavedLog(machine) : keep(path, '');
}

/** No copy shows that its end is missing. */
async function warnOfLostEnds(run: Run): Promise<void> {
  const { fleet } = run;
  const machines = [...readMachines(fleet), ...readMachines(fleet, 'retired')];
  const names = [
    ...(await savedLogs(fleet)).flatMap(([path, , name]) => (isAside(fleet, path) ? name : [])),
    ...machines.flatMap((machine) => (existsSync(unsavedFile(machine)) ? machine.name : [])),
    // A recovered folder has no logs.
    ...readMachines(fleet, 'retired').flatMap(({ name, folder }) =>
      existsSync(join(folder, 'set-up')) && !existsSync(logFolder(fleet, name)) ? name : [],
    ),
  ];
  for (const name of names) {
    const text = `${name} has lost a disk, or has left without saving its log. A version that only it has served may be missed.`;
    warn(run, finding('LOG_INCOMPLETE', name, text));
  }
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

/** For each disk of each machine, the facts of its logs from the newest root epoch back. */
export async function savedFacts(fleet: FleetFile): Promise<LogFacts[][]> {
  const disks: LogFacts[][] = [];
  for (const folder of logFolders(fleet)) {
    const logs = [...(await summariesIn([folder]))].toSorted(([a], [b]) => b.localeCompare(a, 'en', { numeric: true }));
    disks.push(logs.map(([, { facts }]) => facts));
  }
  return disks;
}

/** The confirmed rollbacks of applications in all saved logs. */
export async function savedRollbacks(fleet: FleetFile): Promise<Fact<'rollback'>[]> {
  return [...(await summariesIn(logFolders(fleet))).values()].flatMap(({ facts }) => facts.of('rollback'));
}

/** The highest app epoch that each matching version is known to have had, by compose hash. */
export async function savedVersions(
  run: Run,
  matches: (version: Pick<Fact<'version'>, 'appId' | 'oldestRootEpoch'>) => boolean,
): Promise<Map<string, number>> {
  await warnOfGaps(run);
  await warnOfLostEnds(run);
  const folders = logFolders(run.fleet);
  const versions = new Map<string, number>();
  for (const { appId, composeHash, rootEpoch } of folders.flatMap(listedCallers))
    if (matches({ appId, oldestRootEpoch: rootEpoch })) versions.set(composeHash, 0);
  for (const { facts } of (await summariesIn(folders)).values())
    for (const { composeHash, highestAppEpoch } of facts.of('version').filter(matches))
      versions.set(composeHash, Math.max(versions.get(composeHash) ?? 0, highestAppEpoch));
  return versions;
}
