import { constants } from 'node:fs';
import { type FileHandle, open, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { messageChain } from '../../lib/errors/base.ts';
import { invalidArgument } from '../../lib/errors/service-error.ts';
import type { AuditLog } from './audit-log.ts';
import { headerOfFile } from './read-log.ts';
import { logDirectory, loggedEpochs } from './epoch-logs.ts';
import { firstRecordOf, segmentNames } from './segment-files.ts';

export const PAGE_BYTES = 256 * 1024;
/** Milliseconds within which two changes of a folder may get the same time. */
const SAME_TIME_MS = 1_000;

/** The logs of one KMS. */
export interface OwnLogs {
  /** Folder of the log of epoch 0; null without a disk. */
  readonly directory: string | null;
  /** The logs that are being written, by root epoch. */
  readonly writers: ReadonlyMap<number, Pick<AuditLog, 'signNow' | 'checkpoint' | 'openFile'>>;
}

export interface StoredLog {
  readonly rootEpoch: number;
  /** Its name; "" if no file has a readable header. */
  readonly log: string;
  readonly firstFile: string;
  readonly lastFile: string;
}

export interface LogList {
  readonly logs: (StoredLog & { readonly signedRecords: bigint })[];
  readonly problems: string[];
}

export interface PageRequest {
  readonly rootEpoch: number;
  readonly file: string;
  readonly offset: number;
  /** Bytes; 0 for a whole page. */
  readonly limit: number;
}

export interface LogPage {
  readonly data: Uint8Array;
  /** Bytes of the file without its unused room; 0 if there is no such file. */
  readonly size: number;
  /** "" for none. */
  readonly previousFile: string;
  readonly nextFile: string;
}

/** The logs in the audit folder of a KMS, or in a copy of it, oldest first. */
export async function storedLogs(base: string): Promise<readonly StoredLog[]> {
  const logs: StoredLog[] = [];
  for (const rootEpoch of await loggedEpochs(base)) {
    const directory = logDirectory(base, rootEpoch);
    const names = await segmentNames(directory);
    let log = '';
    for (const name of names) log ||= (await headerOfFile(join(directory, name)).catch(() => null))?.log ?? '';
    const [firstFile, lastFile] = [names[0], names.at(-1)];
    if (firstFile !== undefined && lastFile !== undefined) logs.push({ rootEpoch, log, firstFile, lastFile });
  }
  return logs;
}

/** A log that cannot be signed can still be read, so that is reported and not thrown. */
export async function listLogs({ directory, writers }: OwnLogs, sign: boolean): Promise<LogList> {
  const problems: string[] = [];
  if (directory === null) return { logs: [], problems };
  for (const [epoch, writer] of sign ? writers : [])
    await writer.signNow().catch((error: unknown) => {
      problems.push(`the KMS cannot sign its log of root epoch ${epoch}: ${messageChain(error)}`);
    });
  const stored = await storedLogs(directory).catch((error: unknown) => {
    problems.push(`the KMS cannot read its audit folder: ${messageChain(error)}`);
    return [];
  });
  for (const epoch of writers.keys())
    if (!stored.some(({ rootEpoch }) => rootEpoch === epoch))
      problems.push(`the KMS has no file of its log of root epoch ${epoch}`);
  const signed = ({ rootEpoch }: StoredLog): bigint => BigInt(writers.get(rootEpoch)?.checkpoint?.count ?? 0);
  return { logs: stored.map((log) => ({ ...log, signedRecords: signed(log) })), problems };
}

/** Serves the bytes as they are on the disk, also damaged ones: the reader verifies them. @throws ServiceError */
export async function readPage(
  { directory: base, writers }: OwnLogs,
  { rootEpoch, file: name, offset, limit }: PageRequest,
): Promise<LogPage> {
  if (firstRecordOf(name) === null) throw invalidArgument('file must have the form audit-<15 digits>.jsonl');
  if (base === null) throw invalidArgument('this KMS keeps no audit log on a disk');
  const directory = logDirectory(base, rootEpoch);
  // The names come before the size, so a file that has a next one is complete.
  const names = await namesForPage(directory, writers.get(rootEpoch)?.openFile?.name).catch(() => {
    throw invalidArgument(`this KMS has no readable log of root epoch ${rootEpoch}`);
  });
  const around = {
    previousFile: names.findLast((other) => other < name) ?? '',
    nextFile: names.find((other) => other > name) ?? '',
  };
  if (!names.includes(name)) return { ...around, data: new Uint8Array(), size: 0 };
  const file = await open(join(directory, name), constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
  try {
    // A write in progress may still fail, and other records would then take its place.
    const written = writers.get(rootEpoch)?.openFile;
    const { size: onDisk } = await file.stat();
    const size = written?.name === name ? Math.min(written.bytes, onDisk) : await usedBytes(file, onDisk);
    const buffer = Buffer.alloc(Math.max(0, Math.min(PAGE_BYTES, limit || PAGE_BYTES, size - offset)));
    const { bytesRead } = await file.read(buffer, 0, buffer.length, offset);
    return { ...around, data: buffer.subarray(0, bytesRead), size };
  } finally {
    await file.close();
  }
}

let listed: { readonly state: string; readonly names: readonly string[] } | null = null;

/** A long log has so many files that listing them costs more than a page, so a list lasts until its folder changes. */
async function namesForPage(directory: string, openName = ''): Promise<readonly string[]> {
  const { ctimeMs } = await stat(directory);
  const state = `${directory} ${ctimeMs} ${openName}`;
  if (listed?.state === state) return listed.names;
  const isSettled = Math.abs(Date.now() - ctimeMs) > SAME_TIME_MS;
  const names = await segmentNames(directory);
  if (isSettled) listed = { state, names };
  return names;
}

/** A file with unused room ends at its last whole line, since the KMS overwrites the rest when it continues there. */
async function usedBytes(file: FileHandle, size: number): Promise<number> {
  if (size === 0 || (await file.read(Buffer.alloc(1), 0, 1, size - 1)).buffer[0] !== 0) return size;
  const buffer = Buffer.alloc(PAGE_BYTES);
  for (let end = size; end > 0; end -= PAGE_BYTES) {
    const start = Math.max(0, end - PAGE_BYTES);
    const { bytesRead } = await file.read(buffer, 0, end - start, start);
    const newline = buffer.subarray(0, bytesRead).lastIndexOf('\n');
    if (newline !== -1) return start + newline + 1;
  }
  return 0;
}
