import { join } from 'node:path';
import { readFileBounded } from '../../lib/files/bounded-file.ts';
import { DurableFiles } from '../../lib/files/durable-files.ts';
import { readLogFile, readPart } from './read-log.ts';
import { parseRecord } from './segment.ts';
import { segmentNames } from './segment-files.ts';
import { diagnosed } from '../../lib/errors/diagnostic.ts';

const CLOCK_FILE = 'retention.json';
const MAX_BYTES = 1024;
/** A little faster than time itself, to make up for the hours in which the KMS did not run. */
const PACE = 1.1;
/** Milliseconds for which the machine's clock must stay behind this one before it is believed. */
const BEHIND_MS = 3_000_000;
const RECORD_START = /^\{"n":\d+,"time":"([^"]{1,32})"/gm;
/** A longer step between two records may be a jump of the clock. A log with such steps grows slowly. */
const MAX_STEP_MS = 86_400_000;
const HEADER_BYTES = 128;

/**
 * The time by which records expire. It follows the machine's clock only as fast as the KMS has seen time pass, and is
 * kept beside the log. So a clock that is ahead expires nothing, however often the KMS starts under it.
 */
export class RetentionClock {
  readonly #directory: string;
  readonly #monotonicMs: () => number;
  #last: { readonly ms: number; readonly at: number } | null = null;
  /** Since when the machine's clock has been behind, by the monotonic one. */
  #behindSince: number | null = null;

  constructor(directory: string, monotonicMs: () => number) {
    this.#directory = directory;
    this.#monotonicMs = monotonicMs;
  }

  /** Unix milliseconds, never after `wallMs`. */
  async read(wallMs: number): Promise<number> {
    const at = this.#monotonicMs();
    const last = this.#last ?? {
      ms: (await this.#stored()) ?? Math.min(wallMs, (await this.#byRecords()) ?? wallMs),
      at,
    };
    const ms = Math.min(wallMs, last.ms + (at - last.at) * PACE);
    this.#behindSince = wallMs < last.ms ? (this.#behindSince ?? at) : null;
    // A clock that is behind for a moment must not hold retention back for good. If it stays so, this one was ahead.
    this.#last = { ms: at - (this.#behindSince ?? at) < BEHIND_MS ? Math.max(last.ms, ms) : ms, at };
    return ms;
  }

  set(ms: number): void {
    this.#last = { ms, at: this.#monotonicMs() };
  }

  async save(): Promise<void> {
    if (this.#last === null) return;
    const content = `${JSON.stringify({ time: new Date(this.#last.ms).toISOString() })}\n`;
    await new DurableFiles().replace(join(this.#directory, CLOCK_FILE), content, 0o644);
  }

  async #stored(): Promise<number | null> {
    const bytes = await readFileBounded(join(this.#directory, CLOCK_FILE), MAX_BYTES);
    if (bytes === null) return null;
    const ms = Date.parse(String(parseRecord(bytes.toString('utf8').trim())?.['time']));
    if (Number.isNaN(ms)) throw new Error(diagnosed(`${CLOCK_FILE} has no time`, 'RETENTION_CLOCK_UNCONFIRMED'));
    return ms;
  }

  /** The time of the first record, plus the steps from record to record that cannot be jumps. null for a new log. */
  async #byRecords(): Promise<number | null> {
    const names = await segmentNames(this.#directory);
    let [time, last]: (number | undefined)[] = [];
    for (const [at, name] of names.entries()) {
      const isRecent = at >= names.length - 2;
      for (const ms of await recordTimes(this.#directory, name, isRecent ? undefined : HEADER_BYTES)) {
        const step: number = ms - (last ?? ms);
        [time, last] = [(time ?? ms) + (Math.abs(step) <= MAX_STEP_MS ? step : 0), ms];
      }
    }
    return time ?? null;
  }
}

/** When each record of a file was written. @param bytes to read only its start */
export async function recordTimes(directory: string, name: string, bytes?: number): Promise<readonly number[]> {
  const content = await (bytes === undefined
    ? readLogFile(directory, name)
    : readPart(join(directory, name), 0, bytes));
  return Array.from(content.toString('latin1').matchAll(RECORD_START), ([, time = '']) => Date.parse(time)).filter(
    (ms) => !Number.isNaN(ms),
  );
}
