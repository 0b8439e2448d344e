// Keeps the summary of a log up to date, by reading only the records that it lacks.
import { stat } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { oneAtATime } from '../../lib/async/one-at-a-time.ts';
import { fileVersion } from '../../lib/files/bounded-file.ts';
import { follow, NO_RECORDS, statedEnd } from './chain.ts';
import { logDirectories } from './epoch-logs.ts';
import { LogFacts } from './log-facts.ts';
import { headerOfFile, readLines, readPart } from './read-log.ts';
import { parseRecord, unknownVersion } from './segment.ts';
import { segmentNames } from './segment-files.ts';
import { loadSummary, saveSummary, type StoredSummary, SUMMARY_FILE } from './summary-file.ts';

/** Records after which a long reading stores its result, and can be stopped. */
const STEP_RECORDS = 100_000;
/** New records for which a KMS updates its summary unasked. */
const DUE_RECORDS = 20_000;
const LOOK_MS = 10_000;
/** Cutting a table sorts it, so that is not done for each record. */
const SLACK = 1.25;

export interface LogSummary {
  readonly log: string;
  readonly facts: LogFacts;
  /** The number of the last record that was read. */
  readonly count: number;
  /** False if a record was damaged, unreadable or deleted unread, or if the facts outgrew their limits. */
  readonly isWhole: boolean;
  /** False while only this process has it, as on a full disk. */
  readonly isSaved: boolean;
  /** The first file that was left for later; null at the end of the log. */
  readonly nextFile: string | null;
}

export interface SummaryOptions {
  readonly signal?: AbortSignal | undefined;
  /** The last file that the caller needs. */
  readonly through?: string;
  /** For a folder that another process writes. */
  readonly readOnly?: boolean;
}

/** One log at a time, to bound the memory. */
const alone = oneAtATime();
/** By folder: a step that has not begun serves all who wait. */
const waiting = new Map<string, Promise<LogSummary>>();
const unsaved = new Map<string, StoredSummary>();
/** As long as a stored summary is still in memory, no second copy is loaded beside it. */
const recent = new Map<string, { readonly version: string; readonly summary: WeakRef<StoredSummary> }>();

const storedVersion = (directory: string): Promise<string> =>
  fileVersion(join(directory, SUMMARY_FILE)).catch(() => '');

/**
 * Brings the summary of the log in `directory` up to date, and stores it there if it can. It checks no signature.
 * @throws if the folder cannot be read, or the signal ends the work
 */
export async function summarize(directory: string, options: SummaryOptions = {}): Promise<LogSummary> {
  const { signal, through, readOnly = false } = options;
  const folder = resolve(directory);
  for (;;) {
    const next = waiting.get(folder) ?? alone(() => step(folder, readOnly));
    waiting.set(folder, next);
    const summary = await next;
    if (summary.nextFile === null || (through !== undefined && summary.nextFile > through)) return summary;
    signal?.throwIfAborted();
  }
}

/**
 * Summarizes the logs of all root epochs soon after the start, and again as records come, so that a question finds
 * little to read. Returns the function that stops it.
 */
export function keepSummarized(base: string, log: { readonly count: number }): () => Promise<void> {
  const stop = new AbortController();
  let [due, running]: [number, Promise<unknown>] = [0, Promise.resolve()];
  const run = async (): Promise<void> => {
    const { count } = log;
    if (count < due || stop.signal.aborted) return;
    for (const directory of await logDirectories(base)) await summarize(directory, { signal: stop.signal });
    due = count + DUE_RECORDS;
  };
  const timer = setInterval(() => {
    running = running.then(run).catch(() => undefined);
  }, LOOK_MS).unref();
  return async () => {
    clearInterval(timer);
    stop.abort();
    await running;
  };
}

async function step(directory: string, readOnly: boolean): Promise<LogSummary> {
  waiting.delete(directory);
  const names = await segmentNames(directory);
  const summary = await summaryOf(directory, names);
  const { facts, position } = summary;
  const before = JSON.stringify(position);
  await rewind(directory, names, summary);
  const left = names.filter((name) => name >= position.file);
  let [files, records] = [0, 0];
  for (const name of left) {
    if (records >= STEP_RECORDS) break;
    records += await foldFile(directory, name, summary);
    files++;
  }
  if (!facts.trim()) position.hasGap = true;
  if (position.hasGap) {
    position.files = countUpTo(names, position.file);
    position.changedAt = await lastChangeBefore(directory, names, position.file);
  }
  if (JSON.stringify(position) !== before) unsaved.set(directory, summary);
  if (unsaved.has(directory) && !readOnly && (await saveSummary(directory, summary).catch(() => false)))
    unsaved.delete(directory);
  recent.set(directory, { version: await storedVersion(directory), summary: new WeakRef(summary) });
  const nextFile = left[files] ?? null;
  const isWhole = nextFile === null && position.offset > 0 && !position.hasGap && position.unreadFile === '';
  const count = position.end?.count ?? 0;
  return { log: position.log, facts, count, isWhole, isSaved: !unsaved.has(directory), nextFile };
}

const countUpTo = (names: readonly string[], last: string): number => names.filter((name) => name <= last).length;

/** 0 without such a file. A copy may keep a file's size and mtime, but not its ctime. */
async function lastChangeBefore(directory: string, names: readonly string[], file: string): Promise<number> {
  const found = names.filter((name) => name < file).map((name) => stat(join(directory, name)).catch(() => null));
  return (await Promise.all(found)).reduce((last, stats) => Math.max(last, stats?.ctimeMs ?? 0), 0);
}

async function mayBeMended(directory: string, names: readonly string[], { position }: StoredSummary): Promise<boolean> {
  if (!position.hasGap) return false;
  if (countUpTo(names, position.file) > (position.files ?? Infinity)) return true;
  const changedAt = await lastChangeBefore(directory, names, position.file);
  return changedAt !== 0 && changedAt !== position.changedAt;
}

/** Begins anew for another log, and when files from before the summary's first or from a gap have been brought back. */
async function summaryOf(directory: string, names: readonly string[]): Promise<StoredSummary> {
  const [firstFile = ''] = names;
  const log = (await headerOfFile(join(directory, firstFile)).catch(() => null))?.log ?? '';
  const last = recent.get(directory);
  const kept = last?.version && last.version === (await storedVersion(directory)) ? last.summary.deref() : null;
  const found = unsaved.get(directory) ?? kept ?? (await loadSummary(directory));
  if (found !== null) found.position.log ||= log;
  const isOfLog = found !== null && (log === '' || log === found.position.log);
  const hasMore = isOfLog && (await mayBeMended(directory, names, found));
  if (isOfLog && !hasMore && (firstFile === '' || firstFile >= found.position.firstFile)) return found;
  return {
    facts: isOfLog ? found.facts : new LogFacts(),
    position: { version: 1, log, firstFile, file: '', offset: 0, end: NO_RECORDS, unreadFile: '', hasGap: false },
  };
}

/** Goes back to a file that can be read again, or whose last records were replaced, as after a failed write. */
async function rewind(directory: string, names: readonly string[], { position }: StoredSummary): Promise<void> {
  const { unreadFile, offset, end } = position;
  if (unreadFile !== '' && (await readLines(join(directory, unreadFile), 0, () => undefined).catch(() => 0)) > 0) {
    Object.assign(position, { file: unreadFile, offset: 0, end: null, unreadFile: '' });
    return;
  }
  const file = names.findLast((name) => name <= position.file);
  // Where the file is gone and a later one is there, the next record shows whether any is missing.
  if (file === undefined || (file !== position.file && file !== names.at(-1))) return;
  const ending = `${end?.head}"}\n`;
  const found = await readPart(join(directory, file), offset - ending.length, ending.length).catch(() => null);
  if (found?.toString() !== ending) Object.assign(position, { file, offset: 0, end: null });
}

/** Never rejects. Returns the number of records. */
async function foldFile(directory: string, file: string, { facts, position }: StoredSummary): Promise<number> {
  let records = 0;
  await readLines(join(directory, file), file === position.file ? position.offset : 0, (line, offset) => {
    const linked = position.end === null ? statedEnd(line) : follow(position.end, line);
    const [record, end] = [parseRecord(line), linked ?? statedEnd(line)];
    // A record that does not link still counts: a version too many is safer than one too few.
    if (record !== null) facts.fold(record);
    const isSound = linked !== null && record !== null && !('kept' in record) && unknownVersion(record) === null;
    if (!facts.trim(SLACK) || !isSound) position.hasGap = true;
    if (end === null) return;
    Object.assign(position, { file, offset, end });
    records++;
  }).catch(() => {
    Object.assign(position, { file, offset: 0, end: null, unreadFile: position.unreadFile || file });
    records = 0;
  });
  return records;
}
