import { JsonFields } from '../../lib/encoding/json-fields.ts';
import { FormatError, tryRead } from '../../lib/errors/format-error.ts';
import { isSignedBy, type LogCheckpoint } from './log-checkpoint.ts';
import { CHECKPOINT_RECORDS } from './batch.ts';
import type { ChainEnd } from './chain.ts';
import { type LinkedRecord, LogReader, recordRange } from './log-reader.ts';
import { readCheckpoint } from './read-checkpoint.ts';
import { readLogFile } from './read-log.ts';
import { type Expiry, expiryIn } from './retention.ts';
import { latestTimeOf, type LogRecord, type SegmentHeader } from './segment.ts';
import { segmentNames } from './segment-files.ts';

/** A KMS signs at the end of the write that passes its interval, and one write has some hundred records at most. */
const MAX_UNSIGNED = 2 * CHECKPOINT_RECORDS;

export interface VerifyLogOptions {
  readonly directory: string;
  /** secp256k1 root public key that the log must be of, hex; null for the one it names. */
  readonly root: string | null;
  /** Positions that somebody else has kept. Those of other logs are passed over, unless there is none of this one. */
  readonly checkpoints: readonly LogCheckpoint[];
  /** True when the oldest files may have been moved away. */
  readonly isPartial: boolean;
  /** True for the log of a retired root. No KMS shows its position any more, so no checkpoint need be of it. */
  readonly isRetired?: boolean;
  /** ISO 8601: files that end before this time may have been moved away. */
  readonly since?: string | null;
  /** False to check the hashes of an excerpt that may be too short for a signature. */
  readonly needsSignature?: boolean;
  /** Called with every release that can be read, before any signature covers it. */
  readonly onRelease?: (record: LogRecord) => void;
  /** The same for starts, rollbacks and deletions. */
  readonly onEvent?: (record: LogRecord) => void;
  /** Called with every record once a signature covers it, up to the first problem. */
  readonly onSigned?: (record: LogRecord) => void;
  /** With `onSigned`: called at the end with the records after the last signature. */
  readonly onUnsigned?: (record: LogRecord) => void;
}

interface FileOptions {
  /** The files before this one count as moved away. */
  readonly from?: string;
  /** Called before each file is read. */
  readonly onFile?: (name: string, lastName: string) => void;
}

export interface RecordRange {
  readonly first: number;
  readonly last: number;
}

export interface LogReport {
  /** Name of the log, hex; "" for none. */
  readonly log: string;
  readonly root: string;
  /** Numbers of the first and last record. */
  readonly first: number;
  readonly last: number;
  /** Hash of the last one, hex. */
  readonly head: string;
  readonly releases: number;
  /** Signed checkpoints found in the log. */
  readonly signatures: number;
  /** The last signed position before any problem, with the time of the signature (ISO 8601). */
  readonly signedThrough: { readonly record: number; readonly time: string } | null;
  /** The records after the last signature. Anybody who can write the files could have written them. */
  readonly unsigned: RecordRange | null;
  /** Records with releases that a starting KMS found unsigned, and then signed as it found them. */
  readonly signedAfterRestart: readonly RecordRange[];
  /** Set when the records before `first` are gone, and a signed retention record accounts for them. */
  readonly expired: Expiry | null;
  /** As `LogReader` has them. */
  readonly incompleteBytes: number;
  readonly isCutShort: boolean;
  /** Empty when the log is whole as far as it is signed. */
  readonly problems: readonly string[];
}

/** Checks every record of a log against the one before it, the signatures in it, and positions kept elsewhere. */
export async function verifyLog({ from = '', onFile, ...options }: VerifyLogOptions & FileOptions): Promise<LogReport> {
  const check = new LogCheck(options);
  const names = (await segmentNames(options.directory)).filter((name) => name >= from);
  const lastName = names.at(-1) ?? '';
  for (const name of names) {
    onFile?.(name, lastName);
    check.file(name, await readLogFile(options.directory, name), name === lastName);
  }
  return check.report();
}

/** Checks the files of a log, given one after the other. */
export class LogCheck {
  readonly #options: Omit<VerifyLogOptions, 'directory'>;
  readonly #reader = new LogReader();
  readonly #unseen: Set<LogCheckpoint>;
  readonly #signedAfterRestart: RecordRange[] = [];
  #signed: LogCheckpoint | null = null;
  /** Number of the first record after the last signature. */
  #unsignedFrom = 1;
  readonly #unsigned: LogRecord[] = [];
  #hasUnsignedRelease = false;
  #unsignedExpiry: Expiry | null = null;
  #expired: Expiry | null = null;
  /** The latest cutoff of the signed retention records so far. */
  #cutoff = '';
  /** Set when that cutoff is after the present or after a later record: the deletion followed a wrong clock. */
  #wrongCutoff: string | null = null;
  /** Number of the last record before the first file, if those records are needed; else 0. */
  #missingThrough = 0;
  /** True from a rollback of the root to the next start: an earlier log is then the current one. */
  #wasLeft = false;
  #releases = 0;
  #signatures = 0;

  constructor(options: Omit<VerifyLogOptions, 'directory'>) {
    this.#options = options;
    this.#unseen = new Set(options.checkpoints);
  }

  /** For lines without a header: they follow `end`. */
  resume(header: SegmentHeader, end: ChainEnd): void {
    this.#reader.header = header;
    this.#reader.end = end;
  }

  file(name: string, bytes: Buffer, isLast: boolean): void {
    for (const linked of this.#reader.file(name, bytes, isLast)) {
      if (linked === this.#reader.first) this.#begin(linked);
      this.#record(name, linked);
      this.#compare(linked.end);
    }
  }

  report(): LogReport {
    const reader = this.#reader;
    const { header, first, end, incompleteBytes, isCutShort, problems } = reader;
    const { log = '', root = '' } = header ?? {};
    const { needsSignature = true } = this.#options;
    const missingStart = this.#missingStart();
    if (missingStart !== null) problems.unshift(missingStart);
    const signed = missingStart === null ? this.#signed : null;
    if (first === null && problems.length === 0 && needsSignature) reader.report('there is no record');
    else if (first !== null && this.#signatures === 0 && signed === null && needsSignature)
      reader.report('no record is signed');
    else this.#checkInterval(end.count);
    const { checkpoints, isRetired = false } = this.#options;
    if (
      !isRetired &&
      !this.#wasLeft &&
      checkpoints.length > 0 &&
      !checkpoints.some((checkpoint) => checkpoint.log === log)
    )
      reader.report(`none of the checkpoints is of this log, ${log}`);
    for (const checkpoint of this.#unseen) if (checkpoint.log === log) reader.report(this.#missing(checkpoint));
    for (const record of this.#unsigned.splice(0)) this.#options.onUnsigned?.(record);
    return {
      log,
      root,
      first: first?.end.count ?? 1,
      last: end.count,
      head: end.head,
      releases: this.#releases,
      signatures: this.#signatures,
      signedThrough: signed === null ? null : { record: signed.count, time: new Date(signed.time * 1000).toJSON() },
      unsigned: this.#unsignedFrom > end.count ? null : { first: this.#unsignedFrom, last: end.count },
      signedAfterRestart: this.#signedAfterRestart.filter(({ last }) => last < this.#unsignedFrom),
      expired: this.#wrongCutoff === null ? this.#expired : null,
      incompleteBytes,
      isCutShort,
      problems,
    };
  }

  #begin({ record, before, end }: LinkedRecord): void {
    const { root, isPartial, since = null } = this.#options;
    const { header } = this.#reader;
    this.#unsignedFrom = end.count;
    // The reader has reported that.
    if (header === null) return;
    if (root !== null && header.root !== root) this.#reader.report(`the log is of a KMS with root ${header.root}`);
    const time = latestTimeOf(record);
    const isEarlyEnough = since !== null && time !== '' && time < since;
    if (!isPartial && !isEarlyEnough) this.#missingThrough = before.count;
  }

  #missingStart(): string | null {
    if (this.#missingThrough === 0) return null;
    const records = `records 1 to ${this.#missingThrough}`;
    if (this.#wrongCutoff !== null)
      return `${records} are missing, and retention ran under a wrong clock: ${this.#wrongCutoff}; to verify the rest, use --partial`;
    if (this.#expired === null) return `${records} are missing; if they were moved away, use --partial`;
    // The log is whole without them, but a list of its releases is not.
    if (this.#options.onRelease === undefined) return null;
    return `${records} were deleted by retention; use --since ${this.#expired.before}, or --partial`;
  }

  /** The KMS took the age of its files from the disk, so the signed time of the first record must agree. */
  #acceptExpiry({ through, before }: Expiry): void {
    if (before > this.#cutoff) this.#cutoff = before;
    this.#compareCutoff(new Date().toISOString(), 'the present');
    const { first } = this.#reader;
    const [count, time] = [first?.before.count ?? 0, first?.record['time']];
    if (count > 0 && count <= through && typeof time === 'string' && time < before)
      this.#expired ??= { through: count, before };
  }

  #compareCutoff(time: unknown, what: string): void {
    if (typeof time === 'string' && time < this.#cutoff)
      this.#wrongCutoff ??= `it deleted what was written before ${this.#cutoff}, which is after ${what}, ${time}`;
  }

  #record(name: string, { record, before, end }: LinkedRecord): void {
    this.#compareCutoff(record['time'], 'a later record');
    if (this.#options.onSigned !== undefined && this.#unsigned.length <= MAX_UNSIGNED) this.#unsigned.push(record);
    if (record['release'] !== undefined) {
      this.#releases++;
      this.#hasUnsignedRelease = true;
      this.#options.onRelease?.(record);
    }
    if (record['event'] !== undefined) this.#options.onEvent?.(record);
    if (record['event'] === 'rollback' && record['appId'] === undefined) this.#wasLeft = true;
    if (record['event'] === 'start') this.#wasLeft = false;
    if (record['event'] === 'start' && this.#hasUnsignedRelease) {
      this.#signedAfterRestart.push({ first: this.#unsignedFrom, last: before.count });
      this.#hasUnsignedRelease = false;
    }
    // A KMS signs its own retention record at once. One that it found at its start is anybody's.
    this.#unsignedExpiry = record['event'] === 'start' ? null : (expiryIn(record) ?? this.#unsignedExpiry);
    if (record['checkpoint'] === undefined) return;
    this.#signatures++;
    const checkpoint = checkpointIn(record);
    if (checkpoint !== null && this.#signs(checkpoint, before)) this.#cover(checkpoint, end);
    else if (this.#reader.header !== null)
      this.#reader.report(`${name}: the signature in record ${end.count} is not of this log`);
  }

  /** Looks for this position among those kept elsewhere. */
  #compare(end: ChainEnd): void {
    for (const checkpoint of this.#unseen) {
      if (!this.#signs(checkpoint, end)) continue;
      this.#unseen.delete(checkpoint);
      this.#cover(checkpoint, end);
    }
  }

  #signs(checkpoint: LogCheckpoint, { count, head }: ChainEnd): boolean {
    const { header } = this.#reader;
    return (
      checkpoint.count === count &&
      checkpoint.head === head &&
      checkpoint.log === header?.log &&
      isSignedBy(header.root, checkpoint)
    );
  }

  #cover(checkpoint: LogCheckpoint, end: ChainEnd): void {
    this.#checkInterval(checkpoint.count);
    // Beyond a break in the chain, a signature says nothing about the records before the break.
    if (this.#reader.problems.length === 0) this.#signed = checkpoint;
    for (const record of this.#unsigned.splice(0))
      if (this.#reader.problems.length === 0) this.#options.onSigned?.(record);
    if (this.#unsignedExpiry !== null) this.#acceptExpiry(this.#unsignedExpiry);
    this.#unsignedFrom = end.count + 1;
    this.#hasUnsignedRelease = false;
  }

  /** Also before a signature: a KMS that starts signs whatever chain it finds. */
  #checkInterval(last: number): void {
    if (last - this.#unsignedFrom < MAX_UNSIGNED) return;
    this.#reader.report(
      `there is no signature among ${recordRange(this.#unsignedFrom, last)}, but a KMS signs every ${CHECKPOINT_RECORDS}`,
    );
  }

  #missing(checkpoint: LogCheckpoint): string {
    const { count } = checkpoint;
    const { header, first, end } = this.#reader;
    if (!isSignedBy(header?.root ?? '', checkpoint)) return 'a checkpoint is not signed by the root of the log';
    if (count < (first?.end.count ?? 0))
      return `a checkpoint cannot be compared: its record ${count} is in a file that is not here`;
    return count > end.count
      ? `the log was cut: it once had ${count} records, and has ${end.count}`
      : `the log was rewritten: its record ${count} is not the one that was signed`;
  }
}

/** null if it is malformed. A signature does not cover its own record, so that record may hold nothing else. */
export function checkpointIn(record: LogRecord): LogCheckpoint | null {
  if (Object.keys(record).join() !== 'n,time,checkpoint,hash') return null;
  const checkpoint = tryRead(() =>
    readCheckpoint(new JsonFields(record['checkpoint'], 'checkpoint', (detail) => new FormatError(detail))),
  );
  return checkpoint instanceof FormatError ? null : checkpoint;
}
