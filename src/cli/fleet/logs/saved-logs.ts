// Keeps copies of the replicas' audit logs in the fleet's folder, and says what they show and what they lack.
import { logDirectory } from '../../../kms/audit/epoch-logs.ts';
import type { Fact, LogFacts } from '../../../kms/audit/log-facts.ts';
import { type StoredLog, storedLogs } from '../../../kms/audit/log-pages.ts';
import { readLogFile } from '../../../kms/audit/read-log.ts';
import { messageChain } from '../../../lib/errors/base.ts';
import { type SavedLog, saveLogs } from '../../audit/fetch-logs.ts';
import { fetchPage } from '../../audit/remote-logs.ts';
import { verifiedPart } from '../../audit/verified-part.ts';
import { terminalIo } from '../../terminal-io.ts';
import { BACKUP, type Finding, finding } from '../finding.ts';
import type { FleetFile } from '../../shared/fleet-file/fleet-file.ts';
import { hasLogFolder, listedCallers, logCopies, logFolders, mergeReturnedFiles, summariesIn } from '../folder/logs.ts';
import {
  forgetUnfetchedLog,
  hasMark,
  hasUnfetchedLog,
  type Machine,
  readMachines,
  saveLogEnds,
  setMark,
} from '../folder/machines.ts';
import { listedName, logFolder, returnedLogsFolder } from '../../shared/fleet-folder/paths.ts';
import { recordsOf } from '../../shared/fleet-folder/records.ts';
import { trustedRoots } from '../../shared/fleet-folder/roots.ts';
import { keepListedCallers } from './listed-callers.ts';
import { commandDuring, partialCopyText } from '../leak/open-leak.ts';
import type { Administered } from '../state/replicas.ts';
import { refused, type Run, warn } from '../run.ts';

/**
 * Fetches and verifies the new records of a replica's audit log. Returns null if the replica keeps no log on a disk.
 * @throws CommandError REFUSED unless the log verifies
 */
export async function saveLogOf(run: Run, replica: Administered): Promise<readonly SavedLog[] | null> {
  const { fleet, say } = run;
  const { name, port } = replica;
  const folder = logFolder(fleet, name);
  say(`Saving and verifying the audit log of ${name}.`);
  const roots = trustedRoots(fleet).map(({ k256_pubkey }) => k256_pubkey);
  const saved = await saveLogs(port.call, folder, roots);
  for (const note of saved?.notes ?? []) say(`Warning: ${name}: ${note}.`);
  const hasGap = await warnOfGaps(run, name);
  const problems = saved?.problems ?? [];
  if (hasGap || problems.length > 0) await trySaveCallers(run, replica, folder);
  if (problems.length > 0)
    throw refused(
      `the audit log of ${name} does not verify:`,
      ...problems,
      `If a saved file is damaged, put a good copy in its place. Without one, rename ${folder} to ${name}.damaged, so that the next run copies what the KMS still has.`,
      `If the new copy does not verify either, the fault is on ${name}. Keep its disk, and add --without ${name} to go on without its log.`,
      'Never leave out a new machine after a leak for this reason, since only its log shows who has got the new root. Begin again with other new replicas instead.',
    );
  // Each log is verified from record `first` on. This call has verified the records from `from` on.
  for (const { rootEpoch, first, from, end } of saved?.logs ?? []) {
    if (first > 1 && !hasGap) {
      const text = `the log of ${name} is verified only from record ${first} on.`;
      warn(run, finding('LOG_INCOMPLETE', name, [text, howToReturnFiles(fleet, name)]));
    }
    if (from > first)
      terminalIo().err(
        `  ${name}, root epoch ${rootEpoch}: verified records ${from} to ${end.count} now, and ${first} to ${from - 1} earlier`,
      );
  }
  return saved?.logs ?? null;
}

/**
 * Saves the replica's own list of its callers beside the copy of its log. Call it if that copy is incomplete. A failure
 * gives only a warning.
 */
async function trySaveCallers(run: Run, { name, port }: Administered, folder: string): Promise<void> {
  await keepListedCallers(port.call, folder).catch((error: unknown) => {
    const text = `the saved audit log of ${name} has a gap or does not verify, so this command asked ${name} for its own list of callers. Saving that list failed (${messageChain(error)}). Keep the disk of ${name}, or repeat this command while ${name} is running.`;
    warn(run, finding('LOG_INCOMPLETE', name, text));
  });
}

/** Like `saveLogOf`, but a failure gives only a warning. Returns true if the log was saved. */
export async function trySaveLogOf(run: Run, replica: Administered): Promise<boolean> {
  try {
    return (await saveLogOf(run, replica)) !== null;
  } catch (error) {
    warn(run, finding('LOG_INCOMPLETE', replica.name, messageChain(error)));
    return false;
  }
}

/** Saves the replicas' logs. Returns the names of the machines, retired ones too, whose saved log is missing or incomplete. */
export async function saveAllLogs(run: Run, replicas: readonly Administered[]): Promise<string[]> {
  const { fleet } = run;
  const unread = [...run.without];
  for (const replica of replicas) if (!(await trySaveLogOf(run, replica))) unread.push(replica.name);
  for (const { name } of [...replicas, ...readMachines(fleet, 'retired')]) {
    const summaries = [...(await summariesIn([logFolder(fleet, name)])).values()];
    if (summaries.length === 0 || summaries.some(({ isWhole }) => !isWhole)) unread.push(name);
  }
  return [...new Set([...unread, ...(await retiredWithPartialCopy(fleet))])];
}

function howToReturnFiles(fleet: FleetFile, name: string): string {
  const command = commandDuring(recordsOf(fleet).leak, BACKUP);
  // Once the old machines are retired, the command for a leak would begin the steps for another one.
  const later = command === BACKUP ? '' : ` Once the old machines are retired, run \`${BACKUP}\` instead.`;
  return `If you have its archived files audit-….jsonl, copy them into the new folder ${returnedLogsFolder(fleet, name)} and run \`${command}\`.${later}`;
}

/** Merges the files in audit/<name>/returned into their logs, and with them the parts of those logs that were set aside. */
export async function mergeReturnedLogFiles({ fleet, say }: Run): Promise<void> {
  for (const copy of await logCopies(fleet)) {
    if (!(await mergeReturnedFiles(fleet, copy))) continue;
    say(
      `The archived audit files in ${returnedLogsFolder(fleet, copy.machine)} that fit the saved log are merged into ${copy.path}. If records are still missing, a warning says so.`,
    );
  }
}

/** Warns of each saved log that lacks records, and returns true if there is one. Without a name, it checks every machine. */
export async function warnOfGaps(run: Run, name?: string): Promise<boolean> {
  const gaps = await logGaps(run.fleet, name);
  for (const gap of gaps) warn(run, gap);
  return gaps.length > 0;
}

/**
 * Returns a finding for each saved log whose summary lacks records: it is not whole, or ends before the last verified
 * record. Without a name, it checks every machine.
 */
export async function logGaps(fleet: FleetFile, name?: string): Promise<Finding[]> {
  const gaps: Finding[] = [];
  for (const { path, summary, machine } of await logCopies(fleet, name)) {
    if (summary.isWhole && summary.count >= (await verifiedPart(path, null)).end.count) continue;
    const text = [
      `some records of the log of ${machine} are not known here, so a command that handles a leak may miss a version or an app epoch that ${machine} has served.`,
      howToReturnFiles(fleet, machine),
      'If the command for the leak of an application has warned of this gap, repeat that command with the same options once the gap is closed, and before you allow a new version. After the leak of a root, no repetition blocks a further version once the old machines are retired. Never allow a version from before a leak again.',
    ];
    gaps.push(finding('LOG_INCOMPLETE', machine, text));
  }
  return gaps;
}

/** Records that nobody can save the end of this machine's log any more. */
export const noteUnsavedLog = (machine: Machine): Promise<void> => setMark(machine, 'log-not-saved');

/**
 * Records where the logs of a machine end, which were saved just now and get no further release. With that, a colleague's
 * earlier copy is known as partial.
 */
export async function noteSavedLog(fleet: FleetFile, machine: Machine): Promise<void> {
  const summaries = [...(await summariesIn([logFolder(fleet, machine.name)])).values()];
  await saveLogEnds(machine, Object.fromEntries(summaries.map(({ log, count }) => [log, count])));
  await forgetUnfetchedLog(machine);
}

/** The names of the retired machines of whose log this folder has less than was saved at their retirement. */
export async function retiredWithPartialCopy(fleet: FleetFile): Promise<string[]> {
  const names: string[] = [];
  for (const { name, logEnds } of readMachines(fleet, 'retired')) {
    if (logEnds === undefined) continue;
    const copies = await logCopies(fleet, listedName(name));
    const isSaved = ([log, end]: [string, number]): boolean =>
      copies.some(({ summary }) => summary.log === log && summary.count >= end);
    if (!Object.entries(logEnds).every(isSaved)) names.push(name);
  }
  return names;
}

/** Warns of every saved log that may lack records, and so may hide a version from a command that handles a leak. */
export async function warnOfMissingRecords(run: Run): Promise<void> {
  await warnOfGaps(run);
  await warnOfLostLogEnds(run);
  for (const name of await retiredWithPartialCopy(run.fleet)) {
    const risk = `A version that only ${name} has served might not be blocked. Never allow a version from before the leak again.`;
    warn(run, finding('LOG_INCOMPLETE', name, [partialCopyText(run.fleet, name), risk]));
  }
}

/**
 * Records that a machine has finished its setup. A machine that is set up a second time has lost its disk, and with it
 * the end of its log, so that loss is recorded instead.
 */
export function noteSetup(machine: Machine): Promise<void> {
  return hasMark(machine, 'set-up') ? noteUnsavedLog(machine) : setMark(machine, 'set-up');
}

/**
 * The names of the machines whose last audit records may never have been saved. A copy of a log cannot show that by itself,
 * so three other signs count: a copy that was set aside, a file log-not-saved, and a retired machine that was set up
 * but has no copy.
 */
export async function withLostLogEnd(fleet: FleetFile): Promise<string[]> {
  const retired = readMachines(fleet, 'retired');
  const machines = [...readMachines(fleet), ...retired];
  const ofEarlierDisks = (await logCopies(fleet)).filter(({ isSetAside }) => isSetAside);
  const notedAsUnsaved = machines.filter((machine) => hasMark(machine, 'log-not-saved'));
  // `dstack fleet recover` brings back the records of retired machines, but not their logs.
  const withoutCopy = retired.filter((machine) => hasMark(machine, 'set-up') && !hasLogFolder(fleet, machine.name));
  return [
    ...ofEarlierDisks.map(({ machine }) => machine),
    ...[...notedAsUnsaved, ...withoutCopy].map(({ name }) => name),
  ];
}

async function warnOfLostLogEnds(run: Run): Promise<void> {
  const retired = readMachines(run.fleet, 'retired');
  for (const name of await withLostLogEnd(run.fleet)) {
    const canBeFetched = retired.some((machine) => machine.name === name && hasUnfetchedLog(machine));
    const remedy = canBeFetched
      ? ` If that machine still has its disk, start it and run \`${BACKUP}\`, which fetches the log.`
      : '';
    const text = `${name} has lost a disk, or has left the fleet, and this folder may lack some or all of its audit log. So a version that only ${name} has served might not be blocked. Never allow a version from before the leak again.${remedy}`;
    warn(run, finding('LOG_INCOMPLETE', name, text));
  }
}

/**
 * True if one of the replica's logs lacks the last record that was saved from it. The replica then runs on an earlier
 * state of its disk, or its log was rewritten. Each root epoch has its own log, and a disk from before a rotation shows
 * its age only in the earlier one.
 */
export async function lacksLastSavedRecord(fleet: FleetFile, replica: Administered): Promise<boolean> {
  const folder = logFolder(fleet, replica.name);
  for (const saved of await storedLogs(folder).catch(() => []))
    if (await lacksLastRecordOf(replica, folder, saved)) return true;
  return false;
}

async function lacksLastRecordOf({ port }: Administered, folder: string, saved: StoredLog): Promise<boolean> {
  const served = port.logs.logs.find(({ log }) => log === saved.log);
  // There is nothing to compare unless the replica still has that log and that file. Its retention may have removed the
  // file since.
  if (served === undefined || served.firstFile > saved.lastFile) return false;
  const { rootEpoch, lastFile: file } = saved;
  const bytes = await readLogFile(logDirectory(folder, rootEpoch), file);
  // The last record begins after the last line break but one.
  const offset = bytes.lastIndexOf('\n', -2) + 1;
  const { data } = await fetchPage(port.call, { rootEpoch, file, offset });
  return !bytes.subarray(offset).equals(data.subarray(0, bytes.length - offset));
}

/**
 * What the saved logs say about versions, callers and rollbacks. There is one list for each disk of each machine, and
 * it has that disk's logs from the newest root epoch back.
 */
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

/**
 * Finds the matching versions in the saved logs, and returns the highest app epoch that each is known to have had, by
 * compose hash.
 */
export async function savedVersions(
  fleet: FleetFile,
  matches: (version: Pick<Fact<'version'>, 'appId' | 'oldestRootEpoch'>) => boolean,
): Promise<Map<string, number>> {
  const folders = logFolders(fleet);
  const versions = new Map<string, number>();
  // An unsigned list of callers can add a version, but does not raise its app epoch.
  for (const { appId, composeHash, rootEpoch } of folders.flatMap(listedCallers))
    if (matches({ appId, oldestRootEpoch: rootEpoch })) versions.set(composeHash, 0);
  for (const { facts } of (await summariesIn(folders)).values())
    for (const { composeHash, highestAppEpoch } of facts.of('version').filter(matches))
      versions.set(composeHash, Math.max(versions.get(composeHash) ?? 0, highestAppEpoch));
  return versions;
}
