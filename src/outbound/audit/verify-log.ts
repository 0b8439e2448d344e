import { join } from 'node:path';
import { JsonFields } from '../../encoding/json-fields.js';
import { readWholeFile } from '../../files/read-file.js';
import { isSignedBy, type LogCheckpoint } from '../../kms/log-checkpoint.js';
import { type ChainEnd, NO_RECORDS } from './chain.js';
import { readCheckpoint } from './read-checkpoint.js';
import { headerOf, type LogRecord, readSegment, type Segment, type SegmentHeader } from './segment.js';
import { MAX_SEGMENT, segmentNames } from './segment-files.js';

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
  /** Empty when the log is whole. */
  readonly problems: readonly string[];
}

/** Checks every record of a log against the one before it, the signatures in it, and positions kept elsewhere. */
export async function verifyLog(options: VerifyLogOptions): Promise<LogReport> {
  const check = new LogCheck(options);
  const names = await segmentNames(options.directory);
  for (const name of names) {
    const bytes = await readWholeFile(join(options.directory, name), MAX_SEGMENT, { noLink: true });
    check.file(name, bytes, name === names.at(-1));
  }
  return check.report();
}

class MalformedCheckpoint extends Error {}

/** Checks the files of a log, given one after the other. */
export class LogCheck {
  readonly #options: Omit<VerifyLogOptions, 'directory'>;
  readonly #problems: string[] = [];
  readonly #unseen: Set<LogCheckpoint>;
  #first: Segment | null = null;
  #end: ChainEnd = NO_RECORDS;
  #releases = 0;
  #signatures = 0;

  constructor(options: Omit<VerifyLogOptions, 'directory'>) {
    this.#options = options;
    this.#unseen = new Set(options.checkpoints);
  }

  file(name: string, bytes: Buffer, isLast: boolean): void {
    const { segment, leftover, isDamaged } = readSegment(bytes, (record, end) => this.#record(name, record, end));
    if (segment === null) {
      if (!isLast || isDamaged) this.#problems.push(`${name}: has no first record`);
      return;
    }
    if (isDamaged || (leftover > 0 && !isLast))
      this.#problems.push(`${name}: what follows record ${segment.end.count} was changed, or is damaged`);
  }

  report(): LogReport {
    const { header, start } = this.#first ?? { header: { log: '', root: '' }, start: NO_RECORDS };
    if (this.#first === null) this.#problems.push('there is no record');
    if (this.#options.root !== null && header.root !== this.#options.root)
      this.#problems.push(`the log is of a KMS with root ${header.root}`);
    const { checkpoints, isRetired = false } = this.#options;
    if (!isRetired && checkpoints.length > 0 && !checkpoints.some(({ log }) => log === header.log))
      this.#problems.push(`none of the checkpoints is of this log, ${header.log}`);
    for (const checkpoint of this.#unseen)
      if (checkpoint.log === header.log) this.#problems.push(this.#missing(checkpoint, header.root));
    return {
      log: header.log,
      root: header.root,
      first: start.count + 1,
      last: this.#end.count,
      head: this.#end.head,
      releases: this.#releases,
      signatures: this.#signatures,
      problems: this.#problems,
    };
  }

  #record(name: string, record: LogRecord, end: ChainEnd): void {
    const before = this.#end;
    const header = headerOf(record);
    if (header !== null) this.#header(name, header, end);
    if (record['release'] !== undefined) this.#releases++;
    if (record['kept'] !== undefined)
      this.#problems.push(
        `${name}: the KMS found damage when it started at record ${end.count}; what it cut off is in ${String(record['kept'])}`,
      );
    if (record['checkpoint'] !== undefined) {
      this.#signatures++;
      if (!this.#isGenuine(record['checkpoint'], before))
        this.#problems.push(`${name}: the signature in record ${end.count} is not of this log`);
    }
    this.#end = end;
    for (const checkpoint of this.#unseen)
      if (checkpoint.count === end.count && checkpoint.head === end.head && checkpoint.log === this.#first?.header.log)
        this.#unseen.delete(checkpoint);
  }

  #isGenuine(checkpoint: unknown, { count, head }: ChainEnd): boolean {
    try {
      const signed = readCheckpoint(
        new JsonFields(checkpoint, 'checkpoint', (detail) => new MalformedCheckpoint(detail)),
      );
      return signed.count === count && signed.head === head && isSignedBy(this.#first?.header.root ?? '', signed);
    } catch (error) {
      if (error instanceof MalformedCheckpoint) return false;
      throw error;
    }
  }

  /** Compares the beginning of a file with the end of the one before. */
  #header(name: string, header: SegmentHeader, { count }: ChainEnd): void {
    const start: ChainEnd = { count: count - 1, head: header.previous };
    const { count: last, head } = this.#end;
    if (this.#first === null) {
      this.#first = { header, start, end: start };
      if (start.count > 0 && !this.#options.isPartial) this.#problems.push(`records 1 to ${start.count} are missing`);
      return;
    }
    if (header.log !== this.#first.header.log || header.root !== this.#first.header.root)
      this.#problems.push(`${name}: belongs to another log`);
    else if (start.count > last) this.#problems.push(`records ${last + 1} to ${start.count} are missing`);
    else if (start.count < last || start.head !== head)
      this.#problems.push(`${name}: does not follow record ${last}, the last of the file before it`);
  }

  #missing(checkpoint: LogCheckpoint, root: string): string {
    const { count } = checkpoint;
    if (!isSignedBy(root, checkpoint)) return 'a checkpoint is not signed by the root of the log';
    return count > this.#end.count
      ? `the log was cut: it once had ${count} records, and has ${this.#end.count}`
      : `the log was rewritten: its record ${count} is not the one that was signed`;
  }
}
