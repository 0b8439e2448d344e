import type { ChainEnd } from './chain.ts';

/** The log as it was found at start. */
export interface FoundLog {
  /** Name of the log, hex; null when there is none yet. */
  readonly log: string | null;
  readonly end: ChainEnd;
  /** The latest time of any record, ISO 8601. After a clock was set back, that is not the time of the last one. */
  readonly latest?: string;
  /** Bytes after the last record that are no record. The next write overwrites them. */
  readonly cut: number;
  /** True when that cannot come from an interrupted write. */
  readonly isDamaged: boolean;
}

/** In bytes. */
export interface DiskUsage {
  readonly free: number;
  /** An estimate of the finished files of this log. Retention deletes no others. */
  readonly kept: number;
  /** Both since the log was opened. */
  readonly written: number;
  readonly deleted: number;
}

/** Where the lines of an audit log go. */
export interface RecordStore {
  /** True when the next record is the first of a file. */
  readonly isFresh: boolean;
  /** Bytes that can be written before `startNext`. */
  readonly room: number;
  /** Bytes at the end of `room` that are kept back while `prepareNext` fails. */
  readonly reserve: number;
  /** The file that is being written, and the bytes of it that count as written; null without one. */
  readonly openFile: { readonly name: string; readonly bytes: number } | null;
  /** Finds the end of the log. Nothing else may be called before. */
  open(): Promise<FoundLog>;
  /** Copies the file whose end is damaged, before it is overwritten. Returns the name of the copy. */
  keepDamaged(): Promise<string>;
  /** Appends whole lines. Resolves when they are on the disk; after an error none of them counts as written. */
  write(records: Buffer): Promise<void>;
  /**
   * For a stream, which cannot take back what `write` gave it. Resolves when that has left the process. After an error
   * the lines still count as written, but nothing may rely on them yet.
   */
  flushed?(): Promise<void>;
  /** Begins another file. @param end of the chain so far */
  startNext(end: ChainEnd): Promise<void>;
  /** Allocates that file ahead, unless that is done. */
  prepareNext(): Promise<void>;
  /** Missing for a store without a disk. */
  usage?(): Promise<DiskUsage>;
  close(): Promise<void>;
}
