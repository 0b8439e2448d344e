// Forecasts when the audit log fills its disk. Time is counted in hours that the KMS has run, so no clock is read.
import { join } from 'node:path';
import { z } from 'zod';
import { readFileBounded } from '../../lib/files/bounded-file.ts';
import { DurableFiles } from '../../lib/files/durable-files.ts';
import type { DiskUsage } from './record-store.ts';

const HOUR_MS = 3_600_000;
/** These four are hours. */
const DAY = 24;
const WEEK = 7 * DAY;
const FIRST_FORECAST = 6;
/** Left out of each rate, since a boot storm or an archive is no trend. A short one may lie across two hours. */
const BUSIEST = 2;
const MAX_BYTES = 16 * 1024;
const MAX_DAYS = 36_500;

/** Bytes in each hour of the last week, oldest first. */
const HOURLY = z.array(z.int().min(0)).max(WEEK);
const HISTORY = z.object({ hours: z.int().min(0), written: HOURLY, deleted: HOURLY });
type History = z.infer<typeof HISTORY>;

/** As `AuditForecast` in admin.proto. */
export interface AuditForecast {
  readonly bytesPerDay: bigint;
  readonly daysLeft: number;
  readonly retentionDays: number;
  readonly lackingBytes: bigint;
}

export interface Growth {
  /** null while it is not known. */
  forecast(): AuditForecast | null;
  stop(): Promise<void>;
}

/**
 * Keeps the history in `growth.json`. Never rejects: without a usable file the measurement begins anew.
 * @param base the folder of the logs of all root epochs
 */
export async function measureGrowth(
  base: string,
  log: { readonly usage: DiskUsage | null },
  retentionDays: number | null,
): Promise<Growth> {
  const path = join(base, 'growth.json');
  let history = await readFileBounded(path, MAX_BYTES)
    .then((bytes) => HISTORY.parse(JSON.parse(String(bytes))))
    .catch((): History => ({ hours: 0, written: [], deleted: [] }));
  let before = { written: 0, deleted: 0 };
  let saved = Promise.resolve();
  const timer = setInterval(() => {
    const { usage } = log;
    if (usage === null) return;
    const hourly = (kind: keyof typeof before): number[] => [...history[kind], usage[kind] - before[kind]].slice(-WEEK);
    history = { hours: history.hours + 1, written: hourly('written'), deleted: hourly('deleted') };
    before = usage;
    // On a full disk the history goes on in memory.
    saved = saved.then(() => new DurableFiles().replace(path, JSON.stringify(history), 0o644)).catch(() => undefined);
  }, HOUR_MS).unref();
  return {
    forecast: () => log.usage && forecastOf(history, log.usage, retentionDays ?? 0),
    stop() {
      clearInterval(timer);
      return saved;
    },
  };
}

/** @param retentionDays 0 for none */
function forecastOf(
  { hours, written, deleted }: History,
  { free, kept }: DiskUsage,
  retentionDays: number,
): AuditForecast | null {
  if (Math.min(written.length, deleted.length) < FIRST_FORECAST) return null;
  // The day shows a new load soon, and the week outlasts a quiet weekend.
  const rate = Math.max(perDay(written, DAY), perDay(written, WEEK));
  const lacking = Math.max(0, rate * retentionDays - free - kept);
  const holdsRetention = retentionDays > 0 && lacking === 0;
  // Retention is trusted until its deletions could be measured for a week. After that only they count: it may have stalled.
  const hoursToExpiry = retentionDays * DAY - hours;
  const willLevelOff = holdsRetention && hoursToExpiry > -WEEK && free >= (rate * hoursToExpiry) / DAY;
  const net = (span: number): number => perDay(written, span) - perDay(deleted, span);
  // In a steady state a working day may meet the expiry of a weekend, so only the week counts while files expire.
  const isSteady = holdsRetention && deleted.slice(-3 * DAY).some((bytes) => bytes > 0);
  const growth = isSteady ? net(WEEK) : Math.max(net(DAY), net(WEEK));
  const daysLeft = willLevelOff || growth <= 0 ? MAX_DAYS : Math.min(MAX_DAYS, Math.floor(free / growth));
  return { bytesPerDay: BigInt(rate), daysLeft, retentionDays, lackingBytes: BigInt(Math.ceil(lacking)) };
}

function perDay(hourly: readonly number[], span: number): number {
  const sorted = hourly.slice(-span).toSorted((a, b) => a - b);
  const usual = sorted.slice(0, -BUSIEST);
  return Math.round((DAY * usual.reduce((sum, bytes) => sum + bytes, 0)) / usual.length);
}
