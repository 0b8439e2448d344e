import { isJsonObject } from '../../lib/encoding/json-fields.ts';
import { parseIfJson } from '../../lib/encoding/json-limits.ts';
import { type ChainEnd, follow } from './chain.ts';

/**
 * `segment.version` in the first record of each file; a file without it has version 1. Later versions must keep the
 * form and hash of that record, by which a KMS tells a newer file from a damaged one.
 */
export const FORMAT_VERSION = 1;

/** First record of every file, so that each can be checked without the one before it. */
export interface SegmentHeader {
  /** Names the log, 16 random bytes in hex. */
  readonly log: string;
  /** Hash of the record before this one. */
  readonly previous: string;
  /** secp256k1 root public key of the KMS, hex. */
  readonly root: string;
}

export type LogRecord = Readonly<Record<string, unknown>>;

/** What a file of the log contains. */
export interface Segment {
  readonly header: SegmentHeader;
  readonly end: ChainEnd;
}

export interface SegmentContent {
  /** null without a whole first record. */
  readonly segment: Segment | null;
  /** Bytes of the records that follow one another. */
  readonly length: number;
  /** Bytes written after them which are no further record. */
  readonly leftover: number;
  /** True when those contain whole lines: a write that was interrupted leaves a part of one. */
  readonly isDamaged: boolean;
}

const NEWLINE = 0x0a;
const ZEROS = Buffer.alloc(16_384);

/**
 * Reads a file up to the first line that is not the next record. Zeros after the last one are room for more.
 * @param each called with every record in order
 */
export function readSegment(
  bytes: Buffer,
  each: (record: LogRecord, end: ChainEnd) => void = () => undefined,
): SegmentContent {
  let at = 0;
  let segment: Segment | null = null;
  for (;;) {
    const newline = bytes.indexOf(NEWLINE, at);
    const line = bytes.toString('utf8', at, newline === -1 ? at : newline);
    const record = parseRecord(line);
    const before: Segment | null = segment ?? startOf(record);
    const end: ChainEnd | null = before === null ? null : follow(before.end, line);
    if (record === null || before === null || end === null)
      return { segment, length: at, leftover: writtenAfter(bytes, at), isDamaged: newline !== -1 };
    segment = { ...before, end };
    each(record, end);
    at = newline + 1;
  }
}

/** The header in a record; null for any other record. */
export function headerOf(record: LogRecord): SegmentHeader | null {
  const header = record['segment'];
  if (!isJsonObject(header)) return null;
  const { log, previous, root } = header;
  if (typeof log !== 'string' || typeof previous !== 'string' || typeof root !== 'string') return null;
  return { log, previous, root };
}

/** The time of a record, ISO 8601 or "". For a header, it is the latest time of that record and of all before it. */
export function latestTimeOf({ time, segment }: LogRecord): string {
  const latest = (isJsonObject(segment) ? segment['latest'] : undefined) ?? time;
  return typeof latest === 'string' ? latest : '';
}

/** The position before a record that is a header; null for any other. */
function startOf(record: LogRecord | null): Segment | null {
  const header = record === null ? null : headerOf(record);
  const number = record?.['n'];
  if (header === null || !Number.isSafeInteger(number)) return null;
  return { header, end: { count: Number(number) - 1, head: header.previous } };
}

/** Why the file that begins with `record` cannot be read; null for a known version, or a record that is no header. */
export function unknownVersion({ segment }: LogRecord): string | null {
  const version = (isJsonObject(segment) ? segment['version'] : null) ?? 1;
  if (version === FORMAT_VERSION) return null;
  return `it has format version ${JSON.stringify(version).slice(0, 20)}, and this release reads only version ${FORMAT_VERSION}`;
}

export function parseRecord(line: string): LogRecord | null {
  const value = parseIfJson(line);
  return isJsonObject(value) ? value : null;
}

/** Bytes from `at` to the last one that is not zero. */
export function writtenAfter(bytes: Buffer, at: number): number {
  let end = bytes.length;
  while (end - at >= ZEROS.length && ZEROS.compare(bytes, end - ZEROS.length, end) === 0) end -= ZEROS.length;
  while (end > at && bytes[end - 1] === 0) end--;
  return end - at;
}
