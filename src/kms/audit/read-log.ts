import { join } from 'node:path';
import { readWholeFile } from '../../lib/files/read-file.js';
import { LogReader } from './log-reader.js';
import { type LogRecord, writtenAfter } from './segment.js';
import { MAX_SEGMENT, segmentNames } from './segment-files.js';

const READS = 3;

/** One file of a log that a KMS may be writing. */
export async function readLogFile(directory: string, name: string): Promise<Buffer> {
  for (let reads = 1; ; reads++) {
    const bytes = await readWholeFile(join(directory, name), MAX_SEGMENT, { noLink: true });
    // A write that overtakes the read leaves zeros before records, which would look like damage.
    const zero = bytes.indexOf(0);
    if (zero === -1 || writtenAfter(bytes, zero) === 0 || reads === READS) return bytes;
  }
}

/**
 * The releases and rollbacks in the newest files of a log, `names`. `reader` collects what had to be skipped.
 * @param keep returns the part of a record that stays in memory
 */
export async function releasesIn(
  directory: string,
  names: readonly string[],
  reader: LogReader,
  keep = (record: LogRecord): LogRecord => record,
): Promise<readonly LogRecord[]> {
  const found: LogRecord[] = [];
  for (const name of names)
    for (const { record } of reader.file(name, await readLogFile(directory, name), name === names.at(-1)))
      if (isRelease(record) || record['event'] === 'rollback') found.push(keep(record));
  return found;
}

/** The last `count` releases, from as few files as hold them, and the rollbacks among and after them. */
export async function lastReleases(
  directory: string,
  count: number,
  reader = new LogReader(),
  keep?: (record: LogRecord) => LogRecord,
): Promise<readonly LogRecord[]> {
  const names: string[] = [];
  let lines = 0;
  const all = await segmentNames(directory);
  for (const name of all.toReversed()) {
    if (names.unshift(name) === all.length) break;
    const bytes = await readLogFile(directory, name);
    for (let at = 0; (at = bytes.indexOf(',"release":"', at + 1)) !== -1;) lines++;
    if (lines >= count) break;
  }
  return lastOf(await releasesIn(directory, names, reader, keep), count);
}

/** The records from the last `count` releases on. */
export function lastOf(records: readonly LogRecord[], count: number): readonly LogRecord[] {
  const surplus = records.filter(isRelease).at(-count - 1);
  return count <= 0 ? [] : records.slice(surplus === undefined ? 0 : records.indexOf(surplus) + 1);
}

export function isRelease(record: LogRecord): boolean {
  return record['release'] !== undefined;
}
