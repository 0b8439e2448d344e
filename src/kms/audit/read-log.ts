import { constants } from 'node:fs';
import { open } from 'node:fs/promises';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { readWholeFile } from '../../lib/files/read-file.ts';
import { LogReader } from './log-reader.ts';
import { headerOf, type LogRecord, parseRecord, type SegmentHeader, writtenAfter } from './segment.ts';
import { MAX_SEGMENT, segmentNames } from './segment-files.ts';

const READS = 3;
/** Bytes that hold the first record of a file. */
export const HEADER_BYTES = 2048;
/** Bytes of the longest line that `readLines` passes on whole. */
const LINE_BYTES = 1024 * 1024;
/** Bytes of lines between two turns of the event loop: about a millisecond of work. */
const TURN_BYTES = 64 * 1024;
const READING = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK;
/** Used again, since the buffers of many files would pile up until the next collection. */
const spareBuffers: Buffer[] = [];

/** Zeros stand for what the file lacks. */
export async function readPart(path: string, offset: number, length: number): Promise<Buffer> {
  const file = await open(path, READING);
  return (await file.read(Buffer.alloc(length), 0, length, offset).finally(() => file.close())).buffer;
}

export async function firstRecordIn(path: string): Promise<LogRecord> {
  return firstRecordOfBytes(await readPart(path, 0, HEADER_BYTES));
}

/** It has no members if it cannot be read. */
export function firstRecordOfBytes(bytes: Buffer): LogRecord {
  return parseRecord(bytes.toString('utf8', 0, Math.max(0, bytes.indexOf('\n')))) ?? {};
}

export async function headerOfFile(path: string): Promise<SegmentHeader | null> {
  return headerOf(await firstRecordIn(path));
}

/**
 * Reads a file that a KMS may be writing, in constant memory and without holding up calls. Returns where it ended.
 * @param each gets every whole line from the offset `from` on, and the offset after it
 */
export async function readLines(
  path: string,
  from: number,
  each: (line: string, end: number) => void,
): Promise<number> {
  const [file, buffer] = [await open(path, READING), spareBuffers.pop() ?? Buffer.allocUnsafe(LINE_BYTES)];
  let [end, pauseAt, reads] = [from, from + TURN_BYTES, 0];
  try {
    for (let offset = from; offset < MAX_SEGMENT;) {
      const { bytesRead } = await file.read(buffer, 0, LINE_BYTES, offset);
      if (bytesRead === 0) break;
      const lines = buffer.subarray(0, buffer.lastIndexOf('\n', bytesRead - 1) + 1);
      // A write that overtakes the read leaves zeros before records, which would look like damage.
      if (lines.length > 0 && (offset > end || lines.includes(0)) && ++reads < READS) {
        offset = end;
        continue;
      }
      for (let at = 0, newline; (newline = lines.indexOf('\n', at)) !== -1; at = newline + 1) {
        [end, reads] = [offset + newline + 1, 0];
        each(lines.toString('utf8', at, newline), end);
        if (end >= pauseAt) pauseAt = await nextTurn(end + TURN_BYTES);
      }
      offset += lines.length || bytesRead;
    }
    return end;
  } finally {
    spareBuffers.push(buffer);
    await file.close();
  }
}

/** One file of a log that a KMS may be writing. */
export async function readLogFile(directory: string, name: string): Promise<Buffer> {
  for (let reads = 1; ; reads++) {
    const bytes = await readWholeFile(join(directory, name), MAX_SEGMENT, { noLink: true });
    // A write that overtakes the read leaves zeros before records, which would look like damage.
    const zero = bytes.indexOf(0);
    if (zero === -1 || writtenAfter(bytes, zero) === 0 || reads === READS) return bytes;
  }
}

/** The releases and rollbacks in the newest files of a log, `names`. `reader` collects what had to be skipped. */
export async function releasesIn(
  directory: string,
  names: readonly string[],
  reader: LogReader,
): Promise<readonly LogRecord[]> {
  const found: LogRecord[] = [];
  for (const name of names)
    for (const { record } of reader.file(name, await readLogFile(directory, name), name === names.at(-1)))
      if (isRelease(record) || record['event'] === 'rollback') found.push(record);
  return found;
}

/** The last `count` releases, from as few files as hold them, and the rollbacks among and after them. */
export async function lastReleases(
  directory: string,
  count: number,
  reader = new LogReader(),
): Promise<readonly LogRecord[]> {
  const names: string[] = [];
  let lines = 0;
  const all = await segmentNames(directory);
  for (const name of all.toReversed()) {
    if (names.unshift(name) === all.length) break;
    lines += releaseCountIn(await readLogFile(directory, name));
    if (lines >= count) break;
  }
  return lastOf(await releasesIn(directory, names, reader), count);
}

/** The number of releases in a file, of which none is checked. */
export function releaseCountIn(bytes: Buffer): number {
  let count = 0;
  for (let at = 0; (at = bytes.indexOf(',"release":"', at + 1)) !== -1;) count++;
  return count;
}

/** The records from the last `count` releases on. */
export function lastOf(records: readonly LogRecord[], count: number): readonly LogRecord[] {
  const surplus = records.filter(isRelease).at(-count - 1);
  return count <= 0 ? [] : records.slice(surplus === undefined ? 0 : records.indexOf(surplus) + 1);
}

export function isRelease(record: LogRecord): boolean {
  return record['release'] !== undefined;
}
