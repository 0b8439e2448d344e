import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { allowChecksWithoutBinding } from '../../lib/crypto/secp256k1-choice.ts';
import { hex, readHex } from '../../lib/encoding/hex.ts';
import { isJsonObject } from '../../lib/encoding/json-fields.ts';
import { printable, printableJson } from '../../lib/encoding/printable.ts';
import { readTime } from '../../lib/encoding/time.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { fileVersion } from '../../lib/files/bounded-file.ts';
import { logDirectories } from '../../kms/audit/epoch-logs.ts';
import { LogReader } from '../../kms/audit/log-reader.ts';
import { isRelease, lastOf, lastReleases, releasesIn } from '../../kms/audit/read-log.ts';
import { segmentNames } from '../../kms/audit/segment-files.ts';
import { type LogReport, verifyLog, type VerifyLogOptions } from '../../kms/audit/verify-log.ts';
import { type CommandOutput, type ExitStatus, printResult } from '../command-result.ts';
import { withoutProgress } from '../progress.ts';
import { readNamed } from '../run-command.ts';
import { onLog } from './log-directory.ts';
import { LogEvents, rollbackLine } from './log-events.ts';
import { withLogProgress } from './log-progress.ts';
import { firstFileSince } from './log-since.ts';
import { earlierFolders, type LogSource, onSource, type SourceOptions } from './log-source.ts';
import { isProcessLog, processLogsIn } from './process-log-file.ts';
import { missingEnd } from './remote-logs.ts';

export interface TailOptions extends SourceOptions {
  readonly lines: string;
  readonly follow: boolean;
  readonly json: boolean;
}

export interface ExportOptions extends SourceOptions {
  readonly appId?: string;
  readonly since?: string;
  readonly until?: string;
  readonly partial?: boolean;
}

type Release = Readonly<Record<string, unknown>>;

/** Tells the user what was skipped in the log in `folder`. */
type Warn = (
  folder: string,
  found: Pick<LogReport, 'problems'> & Partial<Pick<LogReport, 'incompleteBytes' | 'isCutShort'>>,
  last?: number,
) => void;

/** Where `--follow` goes on in one log. */
interface Position {
  readonly file: string;
  readonly record: number;
}

/** Milliseconds between two looks with `--follow`. */
const FOLLOW_MS = 500;
/** Milliseconds within which two changes of a file may get the same time, on any file system. */
const SAME_TIME_MS = 2_000;

/** `dstack audit tail`: the last releases, a line each. With `follow` it ends only with the process. */
export async function tailAudit(
  path: string | undefined,
  { lines, follow, json, ...from }: TailOptions,
  output: CommandOutput,
): Promise<ExitStatus> {
  const print = (releases: readonly Release[]): void => {
    for (const record of releases)
      if (isRelease(record)) output.out(json ? printableJson(record) : printable(sentence(record)));
      // Programs expect releases only.
      else if (!json) output.out(rollbackLine(record));
  };
  return printing(output, async (warn) => {
    if (!/^\d{1,9}$/.test(lines)) throw new CommandError('USAGE', '--lines is no number');
    await onSource(path, from, { command: 'tail', releases: Number(lines) }, output, (source) => tail(source, warn));
  });

  async function tail(source: LogSource, warn: Warn): Promise<void> {
    const { path: directory, problems } = source;
    warn(directory, { problems });
    if (await isProcessLog(directory)) {
      if (follow) throw new CommandError('USAGE', '--follow needs the folder of a log');
      const all = await processReleases(directory, { isPartial: true, needsSignature: false }, warn);
      return print(all.slice(Math.max(0, all.length - Number(lines))));
    }
    const seen = new Map<string, Position>();
    let found: readonly Release[] = [];
    await onLog(directory, async (logs) => {
      for (const log of logs.toReversed()) {
        const [reader, isNeeded] = [new LogReader(), found.filter(isRelease).length < Number(lines)];
        const file = (await segmentNames(log)).at(-1) ?? '';
        found = [...(await lastReleases(log, Number(lines), reader)), ...found];
        if (reader.first === null && reader.problems.length === 0) reader.report('there is no record');
        seen.set(log, { file, record: reader.end.count });
        if (isNeeded || found.some(({ event }) => event === 'rollback')) warn(log, reader, reader.end.count);
      }
      print(lastOf(inOrder(found), Number(lines)));
      if (follow) await withoutProgress(() => printNew(source, seen, print, warn));
    });
  }
}

/** By root epoch, which no clock can upset; but after a rollback the logs took turns. */
function inOrder(records: readonly Release[]): readonly Release[] {
  if (!records.some(({ event, appId }) => event === 'rollback' && appId === undefined)) return records;
  return records.toSorted((a, b) => Date.parse(textOf(a['time'])) - Date.parse(textOf(b['time'])));
}

/** Prints releases as they come, for ever. @param seen by folder of the log */
async function printNew(
  { path: directory, refresh }: LogSource,
  seen: Map<string, Position>,
  print: (releases: readonly Release[]) => void,
  warn: Warn,
): Promise<never> {
  const isUnchanged = watchingFiles();
  for (; ; await delay(FOLLOW_MS)) {
    warn(directory, await refresh());
    for (const log of await logDirectories(directory)) {
      const { file, record } = seen.get(log) ?? { file: '', record: 0 };
      const names = (await segmentNames(log)).filter((name) => name >= file);
      if (await isUnchanged(log, names)) continue;
      const reader = new LogReader();
      print((await releasesIn(log, names, reader)).filter(({ n }) => Number(n) > record));
      const { count } = reader.end;
      if (count > 0 && count < record) reader.report(`the log went back from record ${record} to ${count}`);
      // An incomplete line is being written.
      warn(log, { problems: reader.problems });
      if (count > 0) seen.set(log, { file: names.at(-1) ?? file, record: count });
    }
  }
}

/** Returns a function that says whether the files of a log are as they were when it last returned false for that log. */
function watchingFiles(): (log: string, names: readonly string[]) => Promise<boolean> {
  const known = new Map<string, { readonly state: string; readonly since: number; isSettled: boolean }>();
  return async (log, names) => {
    const state = (await Promise.all(names.map((name) => fileVersion(join(log, name))))).join();
    const last = known.get(log);
    if (last?.state !== state) known.set(log, { state, since: performance.now(), isSettled: false });
    else if (last.isSettled) return true;
    else last.isSettled = performance.now() - last.since > SAME_TIME_MS;
    return false;
  };
}

/** `dstack audit export`: releases as lines of JSON. The files that are read are verified on the way. */
export async function exportAudit(
  path: string | undefined,
  { appId, since, until, partial = false, ...place }: ExportOptions,
  output: CommandOutput,
): Promise<ExitStatus> {
  await allowChecksWithoutBinding();
  return printing(output, async (warn) => {
    const [from, to] = [timeOf('--since', since), timeOf('--until', until)];
    if (from !== null && to !== null && from > to) throw new CommandError('USAGE', '--since is after --until');
    const app = appId === undefined ? '' : hex(readNamed('--app-id', () => readHex(appId, 4, 20)));
    let isAppFound = app === '';
    const onRelease = (release: Release): void => {
      if (!textOf(release['appId']).startsWith(app)) return;
      isAppFound = true;
      const time = textOf(release['time']);
      if ((from === null || time >= from) && (to === null || time < to)) output.out(printableJson(release));
    };
    await onSource(path, place, { command: 'export', since: from }, output, async (source) => {
      const options = { isPartial: partial, since: from };
      if (await isProcessLog(source.path))
        return (await processReleases(source.path, options, warn)).forEach(onRelease);
      const reports = await exportCopy(source, { ...options, onRelease }, from, warn);
      if (isAppFound || from === null || reports.every(({ first }) => first === 1)) return;
      // Nothing is printed yet, and only the earlier files can tell a quiet application from a mistyped id.
      await source.complete();
      await exportCopy(source, { ...options, onRelease }, null, warn);
    });
    // A mistyped id must not pass for an application that has got nothing.
    if (!isAppFound)
      throw new CommandError('REFUSED', `the records that were read have no release to ${app}: check --app-id`);
  });
}

type FolderOptions = Pick<VerifyLogOptions, 'isPartial' | 'since'> & { readonly onRelease: (release: Release) => void };

/** Begins with the logs that were set aside in `earlier-…`. A record that is in several directories counts once. */
async function exportCopy(
  source: LogSource,
  options: FolderOptions,
  skipsTo: string | null,
  warn: Warn,
): Promise<readonly LogReport[]> {
  const reports: LogReport[] = [];
  const seen = new Set<string>();
  const onEarlier = (release: Release): void => {
    const text = JSON.stringify(release);
    if (!seen.has(text)) options.onRelease(release);
    seen.add(text);
  };
  for (const path of await earlierFolders(source.path)) {
    const earlier = { path, logs: [], problems: [] };
    reports.push(...(await exportFolder(earlier, { ...options, onRelease: onEarlier }, skipsTo, warn)));
  }
  const onRelease = (release: Release): void => {
    if (seen.size === 0 || !seen.has(JSON.stringify(release))) options.onRelease(release);
  };
  return [...reports, ...(await exportFolder(source, { ...options, onRelease }, skipsTo, warn))];
}

/** @param skipsTo a time, to leave out the files before the one that holds it */
function exportFolder(
  { path, logs, problems }: Pick<LogSource, 'path' | 'logs' | 'problems'>,
  options: FolderOptions,
  skipsTo: string | null,
  warn: Warn,
): Promise<readonly LogReport[]> {
  warn(path, { problems });
  return onLog(path, async (directories) => {
    const events = new LogEvents();
    const reports: LogReport[] = [];
    for (const directory of directories) {
      const from = skipsTo === null ? '' : await firstFileSince(directory, skipsTo);
      const report = await withLogProgress('Exporting', (onFile) =>
        verifyLog({ ...options, directory, from, root: null, checkpoints: [], onEvent: events.add, onFile }),
      );
      warn(directory, report, report.last);
      warn(directory, { problems: missingEnd(report, logs) });
      reports.push(report);
    }
    if (!options.isPartial) warn(path, { problems: events.missingLogs(reports) });
    return reports;
  });
}

/** The releases of all processes whose output is in `path`, by time. */
async function processReleases(
  path: string,
  options: Pick<VerifyLogOptions, 'isPartial' | 'since' | 'needsSignature'>,
  warn: Warn,
): Promise<readonly Release[]> {
  const found: Release[] = [];
  for (const log of await processLogsIn(path)) {
    const report = log.verify({ ...options, root: null, checkpoints: [], onRelease: (release) => found.push(release) });
    warn(log.source, report, report.last);
  }
  return found.toSorted((a, b) => Date.parse(textOf(a['time'])) - Date.parse(textOf(b['time'])));
}

/** For commands that print while they run. Each problem is printed once, and makes the exit status 1. */
function printing(output: CommandOutput, run: (warn: Warn) => Promise<void>): Promise<ExitStatus> {
  const said = new Set<string>();
  let status: ExitStatus = 0;
  const warn: Warn = (folder, { problems, incompleteBytes = 0, isCutShort = false }, last) => {
    // An interrupted write hides no release: nothing leaves before its record is complete.
    if (problems.length > 0 || isCutShort) status = 1;
    const ending = `${isCutShort ? 'the file was cut short' : 'a write is incomplete'} after record ${last}`;
    for (const problem of incompleteBytes > 0 ? [...problems, ending] : problems) {
      const line = printable(`dstack: ${folder}: ${problem}`);
      if (!said.has(line)) output.err(line);
      said.add(line);
    }
  };
  return printResult(output, false, async () => {
    await run(warn);
    return { text: [], json: null, status };
  });
}

/** In the form of the log, whose times can be compared as text. */
function timeOf(name: string, text: string | undefined): string | null {
  return text === undefined ? null : readNamed(name, () => readTime(text)).toISOString();
}

/** Log files are untrusted, so a record's members can have any type. */
function textOf(member: unknown): string {
  return typeof member === 'string' ? member : '';
}

function sentence({
  time,
  release,
  appId,
  instanceId,
  peer,
  certificate,
  token,
  backup,
  rootEpoch,
  appEpoch,
}: Release): string {
  if (isJsonObject(backup)) {
    const holders: unknown[] = Array.isArray(backup['holders']) ? backup['holders'] : [];
    const names = holders.filter(isJsonObject).map(({ name }) => textOf(name));
    return `${textOf(time)}  ${textOf(release)}  for any ${JSON.stringify(backup['threshold'])} of ${names.join(', ')}  ${textOf(peer)}`;
  }
  const subject = isJsonObject(certificate) ? `  certificate ${JSON.stringify(certificate['subject'])}` : '';
  const audiences = isJsonObject(token) ? `  token for ${JSON.stringify(token['audiences'])}` : '';
  const epochs =
    typeof rootEpoch === 'number' && typeof appEpoch === 'number'
      ? `  root epoch ${rootEpoch}, app epoch ${appEpoch}`
      : '';
  return `${textOf(time)}  ${textOf(release).padEnd(9)}  app ${textOf(appId)}  instance ${textOf(instanceId) || '-'}  ${textOf(peer)}${epochs}${subject}${audiences}`;
}
