import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { oneAtATime } from '../../lib/async/one-at-a-time.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { diagnosed } from '../../lib/errors/diagnostic.ts';
import type { Log } from '../../lib/log/log.ts';
import { DurableFiles } from '../../lib/files/durable-files.ts';
import { firstRecordIn } from './read-log.ts';
import { recordTimes, RetentionClock } from './retention-clock.ts';
import { headerOf, type LogRecord } from './segment.ts';
import { segmentNames } from './segment-files.ts';
import { type LogSummary, summarize } from './summary.ts';

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
/** Hours between two time records. A recent one keeps its file from expiring when a clock that is behind dates the rest. */
const TIME_RECORD_HOURS = 6;

/** What a retention record says: the KMS deleted all records up to `through`, written before `before` (ISO 8601). */
export interface Expiry {
  readonly through: number;
  readonly before: string;
}

export interface RetentionOptions {
  readonly directory: string;
  readonly days: number;
  readonly audit: { appendSigned(record: object): Promise<void> };
  readonly log: Log;
  readonly signal?: AbortSignal;
}

export interface Retention {
  /** Takes a time that an administrator has confirmed, in Unix milliseconds, and deletes the files that have expired. */
  setTime(ms: number): Promise<void>;
  readonly stop: () => Promise<void>;
}

/** null for any other record. */
export function expiryIn({ event, through, before }: LogRecord): Expiry | null {
  return event === 'retention' && typeof through === 'number' && typeof before === 'string'
    ? { through, before }
    : null;
}

/**
 * Deletes expired files now and every hour. Without `days` it only keeps the time, so that a clock that is wrong when
 * retention is turned on deletes nothing.
 */
export function startRetention(
  { days, ...options }: Omit<RetentionOptions, 'days'> & { readonly days: number | null },
  monotonicMs: () => number = () => performance.now(),
): Retention {
  const { directory, log } = options;
  const clock = new RetentionClock(directory, monotonicMs);
  const stopped = new AbortController();
  let wasBehind = false;
  let hours = 0;
  const expire = async (): Promise<void> => {
    const wallMs = Date.now();
    const nowMs = await clock.read(wallMs);
    if (days === null) return clock.save().catch(() => undefined);
    const isBehind = wallMs - nowMs > DAY_MS;
    if (isBehind && !wasBehind)
      log.warn(
        { clock: new Date(wallMs).toISOString(), used: new Date(nowMs).toISOString() },
        diagnosed(
          'the clock has jumped or the KMS was stopped for long, and audit retention does not count that time',
          'RETENTION_CLOCK_UNCONFIRMED',
        ),
      );
    wasBehind = isBehind;
    // Deleting comes first, since it makes room on a full disk.
    await deleteExpired({ ...options, days, signal: stopped.signal }, nowMs, wallMs).finally(() => clock.save());
    if (++hours % TIME_RECORD_HOURS === 0) await options.audit.appendSigned({ event: 'time' });
  };
  const alone = oneAtATime();
  const run = (): void => {
    alone(expire).catch((error: unknown) => {
      if (days !== null && !stopped.signal.aborted)
        log.warn({ error: messageChain(error) }, 'expired audit files were not deleted');
    });
  };
  run();
  const timer = setInterval(run, HOUR_MS).unref();
  return {
    setTime(ms) {
      return alone(() => {
        clock.set(ms);
        return days === null ? clock.save() : expire();
      });
    },
    stop() {
      clearInterval(timer);
      stopped.abort();
      return alone(async () => undefined);
    },
  };
}

/**
 * A file has expired when all its records, and the start of the next file, are from before the cutoff. The deletion is
 * recorded and signed first, and goes oldest first, so the log verifies wherever it is interrupted.
 * @param wallMs the machine's clock. A record dated after it was written under a wrong one, and keeps no file.
 */
export async function deleteExpired(
  { directory, days, audit, log, signal }: RetentionOptions,
  nowMs: number,
  wallMs = nowMs,
): Promise<void> {
  const cutoffMs = nowMs - days * DAY_MS;
  const before = new Date(cutoffMs).toISOString();
  const names = await segmentNames(directory);
  let [files, through] = [0, 0];
  for (const name of names.slice(1)) {
    const start = await startOf(join(directory, name));
    // The newest file is empty until its first write.
    if (start === null && name !== names.at(-1)) log.warn({ file: name }, 'audit retention stops at a damaged file');
    if (start === null || start.time >= before) break;
    // The next file may have been begun under a clock that was behind.
    if ((await recordTimes(directory, names[files] ?? '')).some((ms) => ms >= cutoffMs && ms <= wallMs)) break;
    [files, through] = [files + 1, start.n - 1];
  }
  if (files === 0) return;
  await audit.appendSigned({ event: 'retention', days, through, before });
  await deleteFiles(directory, names.slice(0, files), signal);
  log.info({ files, through, before }, 'deleted expired audit files');
}

/** Deletes in the given order, so an interruption leaves no gap. The summary keeps the facts of each file. */
export async function deleteFiles(directory: string, names: readonly string[], signal?: AbortSignal): Promise<void> {
  const disk = new DurableFiles();
  let summary: LogSummary | undefined;
  for (const name of names) {
    if (summary === undefined || (summary.nextFile !== null && summary.nextFile <= name))
      summary = await summarize(directory, { through: name, signal });
    await rm(join(directory, name), { force: true });
    await disk.syncDirectory(directory);
    // On a full disk, only the deletion makes room for the summary.
    if (!summary.isSaved) summary = await summarize(directory, { through: name });
    if (summary.nextFile !== null) signal?.throwIfAborted();
  }
}

async function startOf(path: string): Promise<{ readonly n: number; readonly time: string } | null> {
  const record = await firstRecordIn(path);
  const { n, time } = record;
  return headerOf(record) !== null && typeof n === 'number' && typeof time === 'string' ? { n, time } : null;
}
