import { type BigIntStats, constants, existsSync } from 'node:fs';
import { copyFile, type FileHandle, lstat, mkdir, open, readdir, stat } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { diskSpaceAt } from '../../lib/files/disk-space.ts';
import { readWholeFile } from '../../lib/files/read-file.ts';
import { whyUnwritable } from '../../lib/files/why-unwritable.ts';
import { LOCK_FILE, type LockFile, whyUnlockable } from '../store/directory-lock.ts';
import { freeBytesAt, whyUnopenable } from '../store/disk-probes.ts';
import { DurableFiles } from '../../lib/files/durable-files.ts';
import { type ChainEnd, NO_RECORDS } from './chain.ts';
import type { DiskUsage, FoundLog, RecordStore } from './record-store.ts';
import { latestTimeOf, readSegment, unknownVersion } from './segment.ts';

/** `audit-<number of the first record>.jsonl`, so that names sort like the records. */
const SEGMENT = /^audit-(\d{15})\.jsonl$/;
/** The next file of the log, all zeros. */
const NEXT = 'next';
/** Bytes of the largest file read. */
export const MAX_SEGMENT = 128 * 1024 * 1024;
/** Bytes of a usual record. */
const RECORD = 1024;
const ZEROS = Buffer.alloc(1024 * 1024);
/** Milliseconds to wait for another process that writes here. */
const LOCK = { pollIntervalMs: 20, deadlineMs: 1_000 };

export interface SegmentFilesOptions {
  readonly directory: string;
  /** Size of each file. */
  readonly segmentBytes: number;
  readonly lockFile: LockFile;
  /** Told the name of the open file when it had been removed or replaced, and is back. */
  readonly putBack?: (name: string) => void;
  /** Opens a file for writing; tests pass one that fails. */
  readonly openFile?: (path: string, flags: number, mode: number) => Promise<FileHandle>;
}

/** Names of the files of a log, oldest first. */
export async function segmentNames(directory: string): Promise<readonly string[]> {
  return (await readdir(directory)).filter((name) => SEGMENT.test(name)).toSorted();
}

/** The number of the record that a file begins with; null for a name that no file of a log has. */
export function firstRecordOf(name: string): number | null {
  const digits = SEGMENT.exec(name)?.[1];
  return digits === undefined ? null : Number(digits);
}

/**
 * A log in files of one size, whose blocks are allocated before they are needed: records overwrite zeros. So a full disk
 * stops the log only when this file and the next are full.
 */
export class SegmentFiles implements RecordStore {
  readonly #options: Required<SegmentFilesOptions>;
  readonly #files = new DurableFiles();
  #lock: { release(): void } | null = null;
  #name = '';
  #file: FileHandle | null = null;
  /** Device and inode of the open file. */
  #identity = '';
  #size = 0;
  /** Where the next record goes. */
  #at = 0;
  /** End of what a failed or interrupted write may have left behind `#at`. */
  #writtenTo = 0;
  /** The first record of each file, oldest first, so that `usage` need not list the folder. */
  #firsts: number[] = [];
  /** Size of a finished file. It errs low where `segmentBytes` was changed. */
  #fileBytes = 0;
  #written = 0;
  #deleted = 0;
  #preparing: Promise<void> | null = null;

  constructor(options: SegmentFilesOptions) {
    // The lock needs a whole path.
    this.#options = { openFile: open, putBack: () => undefined, ...options, directory: resolve(options.directory) };
  }

  get isFresh(): boolean {
    return this.#at === 0;
  }

  get room(): number {
    return this.#size - this.#at;
  }

  get reserve(): number {
    return this.#size / 16;
  }

  get openFile(): RecordStore['openFile'] {
    return this.#name === '' ? null : { name: this.#name, bytes: this.#at };
  }

  async open(): Promise<FoundLog> {
    await this.#enter();
    return this.#findEnd();
  }

  /**
   * In place of `open`: reads and opens the files that a write needs, and tells what `AuditLog` would report. It takes
   * no lock and changes nothing. @throws as `open`
   */
  async rehearse(): Promise<{ problem: string | null; nextProblem: string | null; freeBytes: number | null }> {
    const { directory, segmentBytes } = this.#options;
    if (existsSync(dirname(directory))) await this.#files.syncDirectory(dirname(directory));
    if (existsSync(directory)) await this.#findEnd();
    const freeBytes = await freeBytesAt(directory);
    const noRoom = (freeBytes ?? Infinity) < segmentBytes ? 'the disk has no room for a new file of the log' : null;
    const noNext =
      (await whyUnwritable(directory)) ??
      (await whyUnopenable(this.#path(NEXT), SYNCED)) ??
      ((await this.#hasNext()) ? null : noRoom);
    const problem =
      (await whyUnlockable(directory)) ??
      (this.#name === '' ? null : await whyUnopenable(this.#path(this.#name), SYNCED)) ??
      (this.room < this.reserve + RECORD ? noNext : null);
    return { problem, nextProblem: noNext ?? noRoom, freeBytes };
  }

  async #findEnd(): Promise<FoundLog> {
    const names = await segmentNames(this.#options.directory);
    this.#name = '';
    this.#firsts = names.map((name) => firstRecordOf(name) ?? 0);
    let found: FoundLog = { log: null, end: NO_RECORDS, cut: 0, isDamaged: false };
    for (const name of names.toReversed()) {
      const bytes = await readWholeFile(this.#path(name), MAX_SEGMENT, { noLink: true });
      let latest = '';
      const { segment, length, leftover, isDamaged } = readSegment(bytes, (record) => {
        if (latestTimeOf(record) > latest) latest = latestTimeOf(record);
        const unknown = unknownVersion(record);
        if (unknown !== null) throw new Error(`${name} cannot be continued: ${unknown}`);
      });
      if (this.#name === '') {
        found = { ...found, cut: leftover, isDamaged };
        [this.#name, this.#size, this.#at, this.#writtenTo] = [name, bytes.length, length, length + leftover];
      }
      if (segment !== null) return { ...found, log: segment.header.log, end: segment.end, latest };
    }
    return found;
  }

  async keepDamaged(): Promise<string> {
    const copy = `${this.#name}.damaged-${this.#at}`;
    await copyFile(this.#path(this.#name), this.#path(copy));
    return copy;
  }

  async write(records: Buffer): Promise<void> {
    const file = await this.#fileInPlace();
    const end = this.#at + records.length;
    const leftover = Math.max(0, this.#writtenTo - end);
    this.#writtenTo = Math.max(this.#writtenTo, end);
    try {
      await writeAll(file, leftover === 0 ? records : Buffer.concat([records, Buffer.alloc(leftover)]), this.#at);
    } catch (error) {
      await this.#closeFile();
      throw error;
    }
    this.#written += records.length;
    this.#at = end;
    this.#writtenTo = end;
  }

  async startNext(end: ChainEnd): Promise<void> {
    if (this.#name !== '') await this.#fileInPlace();
    await this.prepareNext();
    const name = nameOf(end.count + 1);
    const { directory } = this.#options;
    if (this.#name !== '') await this.#finish();
    await this.#files.rename(this.#path(NEXT), this.#path(name), [directory]);
    this.#firsts.push(end.count + 1);
    [this.#name, this.#size, this.#at, this.#writtenTo] = [name, this.#options.segmentBytes, 0, 0];
  }

  prepareNext(): Promise<void> {
    this.#preparing ??= this.#allocate().finally(() => {
      this.#preparing = null;
    });
    return this.#preparing;
  }

  async usage(): Promise<DiskUsage> {
    await this.#forgetDeleted();
    const { free, total } = await diskSpaceAt(this.#options.directory);
    if (total === 0) throw new Error('the file system does not tell its size');
    const kept = Math.max(0, this.#firsts.length - 1) * this.#fileBytes;
    return { free, kept, written: this.#written, deleted: this.#deleted };
  }

  /** Retention, archiving and operators all take the oldest files first. */
  async #forgetDeleted(): Promise<void> {
    while (this.#firsts.length > 1) {
      const [first = 0] = this.#firsts;
      try {
        this.#fileBytes = Math.min((await stat(this.#path(nameOf(first)))).size, this.#options.segmentBytes);
        return;
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
      }
      // Another call may have been quicker.
      if (this.#firsts[0] !== first) continue;
      this.#firsts.shift();
      this.#deleted += this.#fileBytes;
    }
  }

  async close(): Promise<void> {
    await this.#preparing?.catch(() => undefined);
    await this.#closeFile();
    this.#lock?.release();
    this.#lock = null;
  }

  async #hasNext(): Promise<boolean> {
    return (await stat(this.#path(NEXT)).catch(() => null))?.size === this.#options.segmentBytes;
  }

  async #allocate(): Promise<void> {
    const { segmentBytes, openFile } = this.#options;
    const path = this.#path(NEXT);
    if (await this.#hasNext()) return;
    const file = await openFile(path, constants.O_WRONLY | constants.O_CREAT | constants.O_NOFOLLOW, 0o600);
    try {
      await file.truncate(0);
      for (let at = 0; at < segmentBytes; at += ZEROS.length)
        await writeAll(file, ZEROS.subarray(0, segmentBytes - at), at);
      await file.datasync();
    } catch (error) {
      // A part of it would only keep the disk full.
      await file.truncate(0).catch(() => undefined);
      throw error;
    } finally {
      await file.close();
    }
  }

  /** Cuts the current file behind its last record. */
  async #finish(): Promise<void> {
    await (await this.#fileInPlace()).truncate(this.#at);
    this.#size = this.#at;
    await this.#closeFile();
  }

  async #enter(): Promise<void> {
    const { directory, lockFile } = this.#options;
    await mkdir(directory, { recursive: true, mode: 0o700 });
    // A new directory has to outlive a power failure like what is written into it.
    await this.#files.syncDirectory(dirname(directory));
    this.#lock ??= await lockFile({ path: join(directory, LOCK_FILE), ...LOCK });
  }

  /** A file that was removed, moved or replaced still takes writes, and nobody would ever read them. */
  async #fileInPlace(): Promise<FileHandle> {
    const path = this.#path(this.#name);
    if (this.#file !== null) {
      const found = await lstat(path, { bigint: true }).catch(() => null);
      if (found !== null && identityOf(found) === this.#identity) return this.#file;
      await this.#putBack(this.#file, path);
    }
    const file = (this.#file = await this.#options.openFile(path, SYNCED, 0o600));
    this.#identity = identityOf(await file.stat({ bigint: true }));
    return file;
  }

  /** After a failure the file stays open, since its records may be nowhere else. */
  async #putBack(file: FileHandle, path: string): Promise<void> {
    const content = Buffer.alloc(Math.max(this.#size, this.#at));
    const { bytesRead } = await file.read(content, 0, this.#at, 0);
    if (bytesRead < this.#at) throw new Error(`${this.#name} was moved and cut short while it was open`);
    // The lock may have gone with the folder.
    this.#lock?.release();
    this.#lock = null;
    await this.#enter();
    await this.#files.replace(path, content, 0o600);
    this.#writtenTo = this.#at;
    await this.#closeFile();
    this.#options.putBack(this.#name);
  }

  async #closeFile(): Promise<void> {
    const file = this.#file;
    this.#file = null;
    await file?.close().catch(() => undefined);
  }

  #path(name: string): string {
    return join(this.#options.directory, name);
  }
}

/** Every write returns when its data are on the disk, like write(2) and fdatasync(2). */
const SYNCED = constants.O_RDWR | constants.O_DSYNC | constants.O_NOFOLLOW;

const nameOf = (first: number): string => `audit-${String(first).padStart(15, '0')}.jsonl`;
const identityOf = ({ dev, ino }: BigIntStats): string => `${dev} ${ino}`;

async function writeAll(file: FileHandle, bytes: Uint8Array, position: number): Promise<void> {
  for (let done = 0; done < bytes.length;) {
    const { bytesWritten } = await file.write(bytes, done, bytes.length - done, position + done);
    done += bytesWritten;
  }
}
