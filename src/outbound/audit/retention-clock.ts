import { join } from 'node:path';
import { readFileBounded } from '../bounded-file.js';
import { DurableFiles } from '../store/durable-files.js';
import { readLogFile } from './read-log.js';
import { parseRecord } from './segment.js';
import { segmentNames } from './segment-files.js';

export const CLOCK_FILE = 'retention.json';
const MAX_BYTES = 1024;
/** A little faster than time itself, to make up for the hours in which the KMS did not run. */
const PACE = 1.1;
/** Milliseconds for which the machine's clock must stay behind this one before it is believed. */
const BEHIND_MS = 3_000_000;
const RECORD_START = /^\{"n":\d+,"time":"([^"]{1,32})",("event":"start"|"segment")?/gm;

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
      ms: (await this.#stored()) ?? Math.min(wallMs, (await this.#beforeStart()) ?? wallMs),
      at,
    };
    const ms = Math.min(wallMs, last.ms + (at - last.at) * PACE);
    this.#behindSince = wallMs < last.ms ? (this.#behindSince ?? at) : null;
    // A clock that is behind for a moment must not hold retention back for good. If it stays so, this one was ahead.
    this.#last = { ms: at - (this.#behindSince ?? at) < BEHIND_MS ? Math.max(last.ms, ms) : ms, at };
    return ms;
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
    if (Number.isNaN(ms)) throw new Error(`${CLOCK_FILE} has no time: delete it`);
    return ms;
  }

  /** The time of the last record that an earlier run wrote; null for a new log. */
  async #beforeStart(): Promise<number | null> {
    let [last, beforeStart]: (number | null)[] = [];
    for (const name of (await segmentNames(this.#directory)).slice(-2))
      for (const { ms, kind } of await recordTimes(this.#directory, name)) {
        if (kind === '"event":"start"') beforeStart = last ?? null;
        if (kind === '') last = ms;
      }
    return beforeStart ?? null;
  }
}

/** When each record of a file was written. `kind` is "" for all but the header and the start of a KMS. */
export async function recordTimes(
  directory: string,
  name: string,
): Promise<readonly { readonly ms: number; readonly kind: string }[]> {
  const text = (await readLogFile(directory, name)).toString('latin1');
  return Array.from(text.matchAll(RECORD_START), ([, time = '', kind = '']) => ({ ms: Date.parse(time), kind })).filter(
    ({ ms }) => !Number.isNaN(ms),
  );
}
