import { mkdir, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import type { KmsConfig } from '../config/kms-config.ts';
import { KeyStoreError } from '../../lib/errors/key-store-error.ts';
import { FileError, readWholeFile } from '../../lib/files/read-file.ts';
import { whyUnwritable } from '../../lib/files/why-unwritable.ts';
import { NOTHING_SERVED, type ServedRecordStore } from '../epochs/served-epochs.ts';
import type { ServedRecord } from '../keys/stored-epochs.ts';
import { mergedRecords, servedRecordJson, servedRecordSchema } from '../epochs/served-record.ts';
import { DurableFiles } from '../../lib/files/durable-files.ts';
import { freeBytesAt } from './disk-probes.ts';

const SERVED_FILE = 'served-epochs.json';
/** Zeros, which are deleted to make room for the record on a full disk. */
const RESERVE = '.served-epochs.reserve';
/** Bytes that the record may grow by while a reserve waits. */
const GROWTH = 64 * 1024;
const VERSION = 1;
/** Enough for a million applications. */
const MAX_BYTES = 64 * 1024 * 1024;

export type ServedLocations = Pick<KmsConfig, 'certDir' | 'keyringDir' | 'persist'> & {
  readonly audit: Pick<KmsConfig['audit'], 'directory'>;
};

export interface FoundRecord {
  readonly record: ServedRecord;
  /** Counts the writes, and tells the newer of two files. */
  readonly revision: number;
  /** null without a file. */
  readonly path: string | null;
}

/** The key directory; for one that is read-only or in memory, the directory that is named for the audit log. */
export function foldersOf({ certDir, keyringDir, persist, audit }: ServedLocations): readonly string[] {
  return [...(persist ? [keyringDir ?? certDir] : []), ...(audit.directory ? [audit.directory] : [])];
}

/** Changes nothing. @throws KeyStoreError STORE_MALFORMED */
export async function readServedRecord(locations: ServedLocations): Promise<FoundRecord> {
  const none: FoundRecord = { record: NOTHING_SERVED, revision: 0, path: null };
  const found = await Promise.all(
    foldersOf(locations).map(async (folder) => (await read(join(folder, SERVED_FILE))) ?? none),
  );
  return found.reduce((newest, each) => (each.revision > newest.revision ? each : newest), none);
}

async function read(path: string): Promise<FoundRecord | null> {
  const unusable = (reason: string, cause?: unknown): KeyStoreError =>
    new KeyStoreError(
      'STORE_MALFORMED',
      `${path} ${reason}. It holds no key, and without it the KMS forgets which epochs it has served`,
      { cause },
    );
  let json: unknown;
  try {
    json = JSON.parse(String(await readWholeFile(path, MAX_BYTES)));
  } catch (cause) {
    // A folder that cannot be entered has been reported as such, and holds nothing that this KMS wrote.
    if (cause instanceof FileError && (await stat(path).catch(() => null)) === null && !isIoError(cause.cause))
      return null;
    throw unusable('cannot be read', cause);
  }
  const version = z.object({ version: z.int() }).safeParse(json).data?.version;
  if (version !== undefined && version !== VERSION)
    throw unusable(`has format version ${version}, and this release reads only version ${VERSION}`);
  const revision = z.object({ revision: z.int().min(1) }).safeParse(json).data?.revision;
  const { data: record } = servedRecordSchema.safeParse(json);
  if (record === undefined || revision === undefined || version === undefined) throw unusable('is damaged');
  return { record, revision, path };
}

/** Adds the record that came with root keys to the one on the disk, if there is a disk. @throws KeyStoreError */
export async function adoptServedRecord(locations: ServedLocations, record: ServedRecord): Promise<void> {
  const found = await readServedRecord(locations);
  const store = await servedRecordStore(locations, found);
  await store.save(mergedRecords(found.record, record)).catch((cause: unknown) => {
    throw new KeyStoreError('STORE_FAILED', `${store.path} cannot be written`, { cause });
  });
}

function isIoError(error: unknown): boolean {
  return error instanceof Error && !['ENOENT', 'ENOTDIR', 'EACCES'].includes(String(Reflect.get(error, 'code')));
}

/** The store in the first folder that can be written, at each write. */
export async function servedRecordStore(
  locations: ServedLocations,
  found: FoundRecord,
  files = new DurableFiles(),
): Promise<ServedRecordStore> {
  let { revision } = found;
  const stores = (await writableFolders(locations)).map((folder) => fileStore(folder, () => ++revision, files));
  const nothing = async (): Promise<void> => undefined;
  const [first = { path: null, save: nothing, reserve: nothing, release: nothing }, second] = stores;
  if (second === undefined) return first;
  return { ...first, save: (record) => first.save(record).catch(() => second.save(record)) };
}

/** False if the `save` of that store would find every disk full. Changes nothing. */
export async function hasRoomForRecord(locations: ServedLocations): Promise<boolean> {
  const folders = await writableFolders(locations);
  for (const folder of folders) {
    const room = ((await freeBytesAt(folder)) ?? Infinity) + (await sizeOf(join(folder, RESERVE)));
    if (room > (await sizeOf(join(folder, SERVED_FILE)))) return true;
  }
  return folders.length === 0;
}

async function writableFolders(locations: ServedLocations): Promise<readonly string[]> {
  const folders = foldersOf(locations);
  const causes = await Promise.all(folders.map(whyUnwritable));
  return folders.filter((_, at) => causes[at] === null);
}

async function sizeOf(file: string): Promise<number> {
  return (await stat(file).catch(() => null))?.size ?? 0;
}

function fileStore(folder: string, nextRevision: () => number, files: DurableFiles): ServedRecordStore {
  const [path, reserve] = [join(folder, SERVED_FILE), join(folder, RESERVE)];
  const release = (): Promise<void> => rm(reserve, { force: true });
  return {
    path,
    async save(record) {
      const json = { version: VERSION, revision: nextRevision(), ...servedRecordJson(record) };
      const write = (): Promise<void> => files.replace(path, `${JSON.stringify(json)}\n`, 0o644);
      await mkdir(folder, { recursive: true, mode: 0o700 });
      await write().catch(() => release().then(write));
    },
    async reserve() {
      const size = await sizeOf(path);
      if ((await sizeOf(reserve)) > size + GROWTH / 2) return;
      await mkdir(folder, { recursive: true, mode: 0o700 });
      await files.replace(reserve, Buffer.alloc(size + GROWTH), 0o644);
    },
    release,
  };
}
