import { type ChainEnd, follow, NO_RECORDS, statedEnd } from './chain.ts';
import { headerOf, type LogRecord, parseRecord, type SegmentHeader, unknownVersion, writtenAfter } from './segment.ts';

const NEWLINE = 0x0a;
/** Bytes: no record is shorter than its hash. */
const MIN_LINE = 64;
const MAX_PROBLEMS = 100;

/** Stands for the hash of a record that is lost. */
const LOST = '';

/** A record whose hash is right, or was reported as impossible to check. */
export interface LinkedRecord {
  readonly record: LogRecord;
  readonly before: ChainEnd;
  readonly end: ChainEnd;
}

/**
 * Reads the files of one log in order. After damage it goes on with the next record that it can read, and
 * names what it skipped. It checks no signature: anybody can compute the hashes.
 */
export class LogReader {
  readonly problems: string[] = [];
  /** The first header that could be read. */
  header: SegmentHeader | null = null;
  first: LinkedRecord | null = null;
  end: ChainEnd = NO_RECORDS;
  /** Bytes of an incomplete line at the very end. A crash leaves one, and so does a copy that was cut short. */
  incompleteBytes = 0;
  /** True when the file ends inside that line. After a crash, the zeros of the preallocated file follow it. */
  isCutShort = false;

  report(problem: string): void {
    if (this.problems.length < MAX_PROBLEMS) this.problems.push(problem);
    else this.problems[MAX_PROBLEMS] = 'further problems are not listed';
  }

  *file(name: string, bytes: Buffer, isLast: boolean): Generator<LinkedRecord> {
    const unreadable = whyUnreadable(bytes);
    if (unreadable !== null) return this.report(`${name}: ${unreadable}`);
    if (bytes.includes('}\r\n')) this.report(`${name}: its line ends were changed to CRLF; copy it as a binary file`);
    const start = this.end;
    let [at, previous, isSkipping] = [0, '', false];
    for (let newline; (newline = bytes.indexOf(NEWLINE, at)) !== -1; at = newline + 1) {
      const line = newline - at < MIN_LINE ? '' : bytes.toString('utf8', at, newline).replace(/\r$/, '');
      const linked = line === '' ? null : this.#link(line, previous);
      if (linked !== null) {
        const isUnchecked = linked.before.head === LOST;
        if (isSkipping || isUnchecked) this.#damaged(name, linked.before.count);
        if (isUnchecked) this.report(`${name}: record ${linked.end.count} cannot be checked without the one before it`);
        this.#take(name, linked, isSkipping || isUnchecked);
        yield linked;
      }
      [previous, isSkipping] = [line, linked === null];
    }
    const leftover = writtenAfter(bytes, at);
    const hasLostNewline = leftover > 0 && follow(this.end, bytes.toString('utf8', at, at + leftover - 1)) !== null;
    if (isSkipping || hasLostNewline || (leftover > 0 && !isLast)) this.#damaged(name, null);
    else if (!isLast && this.end === start) this.report(`${name}: has no first record`);
    else [this.incompleteBytes, this.isCutShort] = [leftover, leftover > 0 && at + leftover === bytes.length];
  }

  /** A record links to the last good one, to the hash that it names as a header, or to that of a damaged line. */
  #link(line: string, previous: string): LinkedRecord | null {
    const end = statedEnd(line);
    const record = end === null ? null : parseRecord(line);
    if (end === null || record === null) return null;
    const count = end.count - 1;
    const known = count === this.end.count ? this.end : statedEnd(previous);
    const before = { count, head: headerOf(record)?.previous ?? (known?.count === count ? known.head : LOST) };
    return before.head === LOST || follow(before, line) !== null ? { record, before, end } : null;
  }

  #take(name: string, linked: LinkedRecord, isAfterDamage: boolean): void {
    const { record, before, end } = linked;
    const header = headerOf(record);
    this.header ??= header;
    if (header !== null && (header.log !== this.header?.log || header.root !== this.header.root))
      this.report(`${name}: belongs to another log`);
    else if (!isAfterDamage) this.#checkOrder(name, before);
    const { kept } = record;
    if (kept !== undefined)
      this.report(
        `${name}: the KMS found damage when it started at record ${end.count}; what it cut off is in ${typeof kept === 'string' ? kept : 'another file'}`,
      );
    this.first ??= linked;
    this.end = end;
  }

  #checkOrder(name: string, before: ChainEnd): void {
    const { count, head } = this.end;
    if (this.first === null) {
      if (this.header === null) this.report(`${name}: has no first record`);
    } else if (before.count > count) this.report(`records ${count + 1} to ${before.count} are missing`);
    else if (before.count < count || before.head !== head)
      this.report(`${name}: record ${before.count + 1} does not follow record ${count}`);
  }

  /** @param through number of the last record that was skipped; null at the end of a file */
  #damaged(name: string, through: number | null): void {
    const { count } = this.end;
    const where = this.first === null ? 'its beginning' : `what follows record ${count}`;
    let skipped = 'the rest of the file';
    if (through !== null)
      skipped = through > count ? recordRange(count + 1, through) : 'lines that do not belong there';
    this.report(`${name}: ${where} was changed, or is damaged; skipped ${skipped}`);
  }
}

export function recordRange(first: number, last: number): string {
  return first === last ? `record ${first}` : `records ${first} to ${last}`;
}

function whyUnreadable(bytes: Buffer): string | null {
  return unknownVersion(parseRecord(bytes.toString('utf8', 0, Math.max(0, bytes.indexOf(NEWLINE)))) ?? {});
}
