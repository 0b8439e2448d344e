import { randomBytes } from 'node:crypto';
import { mkdir, open, readdir, rename, rm, rmdir, truncate } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { isJsonObject } from '../../lib/encoding/json-fields.js';
import type { KmsConfig } from '../config/kms-config.js';
import { type Caller, historyOf, type KeyHistory, NO_HISTORY } from '../reports/key-history.js';
import type { EpochLogs } from '../rotation/next-activation.js';
import { RELEASING_METHODS } from '../release-log.js';
import { lockIfPossible } from '../store/open-key-store.js';
import { logDirectory, loggedEpochs } from './epoch-logs.js';
import { LogReader } from './log-reader.js';
import { lastReleases, readLogFile } from './read-log.js';
import { headerOf, parseRecord, type SegmentHeader, writtenAfter } from './segment.js';
import { SegmentFiles, segmentNames } from './segment-files.js';
import { versionsBeforeMark } from './leak-in-logs.js';

// What a rotation needs of the audit logs that are not being written.

/** How far back the log of one root epoch is searched. */
const SEARCHED = { releases: 20_000 };
/** The newest logs that a history covers. */
const SEARCHED_LOGS = 4;
/** Bytes that hold the first record of a file. */
const HEADER_BYTES = 2048;
const OPERATIONS = new Map<string, string>(Object.entries(RELEASING_METHODS));

const givesKeys = (release: string): boolean => OPERATIONS.get(release) === 'app_get_key';

/** For a KMS that records in the log of its process. */
export const NO_EPOCH_LOGS: EpochLogs = {
  reserve: async () => undefined,
  release: async () => undefined,
  appsHeldTo: async () => [],
  history: async () => NO_HISTORY,
  versionsBeforeMark: async () => [],
};

export function epochLogs(base: string, segmentBytes: number): EpochLogs {
  return {
    async reserve(epoch) {
      const directory = logDirectory(base, epoch);
      await mkdir(directory, { recursive: true, mode: 0o700 });
      await new SegmentFiles({ directory, segmentBytes, lockFile: lockIfPossible }).prepareNext();
    },
    async release(epoch) {
      const directory = logDirectory(base, epoch);
      await rm(join(directory, 'next'), { force: true });
      // A folder with records stays.
      await rmdir(directory).catch(() => undefined);
    },
    async appsHeldTo(rootEpoch, currentEpoch) {
      const newest = new Map<string, number>();
      for (let epoch = rootEpoch + 1; epoch <= currentEpoch; epoch++)
        for (const { release, appId, rootEpoch: given } of await lastCallers(base, epoch).catch(() => []))
          if (givesKeys(release)) newest.set(appId, Math.max(newest.get(appId) ?? 0, given));
      return [...newest].flatMap(([appId, epoch]) => (epoch === rootEpoch ? [appId] : []));
    },
    history: () => keyHistory(base),
    versionsBeforeMark: (appId, marked) => versionsBeforeMark(base, appId, marked),
  };
}

/** Never rejects. @param releases how many are read in the log of each root epoch */
export async function keyHistory(base: string, releases = SEARCHED.releases): Promise<KeyHistory> {
  const epochs = await loggedEpochs(base).catch(() => []);
  const logs: (readonly Caller[])[] = [];
  let isWhole = epochs.length <= SEARCHED_LOGS;
  for (const epoch of epochs.slice(-SEARCHED_LOGS)) {
    const reader = new LogReader();
    const records = await lastCallers(base, epoch, releases, reader).catch(() => null);
    if (records !== null) logs.push(records);
    isWhole &&=
      (records?.length ?? releases) < releases && reader.first?.before.count === 0 && reader.problems.length === 0;
  }
  const callers = logs.flat().filter(({ isGateway, release }) => isGateway || givesKeys(release));
  return logs.length === 0 ? NO_HISTORY : historyOf(isWhole ? 'whole' : 'part', callers);
}

/** Whole records would take more memory than the rest of the KMS. */
async function lastCallers(base: string, epoch: number, count = SEARCHED.releases, reader?: LogReader) {
  const records = await lastReleases(logDirectory(base, epoch), count, reader, (record) => {
    const { time, release, appId, composeHash, instanceId, client, certificate, rootEpoch } = record;
    const isGateway = isJsonObject(certificate) && certificate['subject'] === 'dstack-gateway';
    return { time, release, appId, composeHash, instanceId, client, rootEpoch, isGateway };
  });
  return records.map(
    ({ time, release, appId, composeHash, instanceId = '', client = '', rootEpoch, isGateway }): Caller => ({
      time: BigInt(Math.max(0, Date.parse(String(time)) || 0)),
      release: String(release),
      appId: String(appId),
      composeHash: String(composeHash),
      instanceId: String(instanceId),
      client: String(client),
      rootEpoch: Number(rootEpoch) >>> 0,
      isGateway: isGateway === true,
    }),
  );
}

/**
 * The secp256k1 root that began the log of each epoch after 0, hex. A log begins when its root is activated, so this is
 * what a release without `served-epochs.json` has served. Changes nothing.
 */
export async function activatedRoots({ certDir, keyringDir, audit }: KmsConfig): Promise<ReadonlyMap<number, string>> {
  const base = audit.directory || join(keyringDir ?? certDir, 'audit');
  const roots = new Map<number, string>();
  for (const folder of await readdir(base).catch(() => [])) {
    const epoch = /^epoch-([1-9]\d{0,2})$/.exec(folder)?.[1];
    const header = epoch === undefined ? null : await firstHeader(join(base, folder));
    if (header !== null) roots.set(Number(epoch), header.root);
  }
  return roots;
}

/** The name of the log of each root epoch that has one. Never rejects. */
export async function namedLogs(base: string): Promise<readonly { readonly epoch: number; readonly log: string }[]> {
  const epochs = await loggedEpochs(base).catch(() => []);
  const headers = await Promise.all(epochs.map((epoch) => firstHeader(logDirectory(base, epoch))));
  return epochs.flatMap((epoch, at) => (headers[at] ? [{ epoch, log: headers[at].log }] : []));
}

/**
 * Moves a log that another root has signed out of the way: continuing it would spoil both.
 * @param root secp256k1 public key, hex
 * @returns its new folder; null if there is no such log
 */
export async function setAsideForeignLog(directory: string, root: string): Promise<string | null> {
  const header = await firstHeader(directory);
  if (header === null || header.root === root) return null;
  const aside = `${directory}.replaced-${randomBytes(8).toString('hex')}`;
  await rename(directory, aside);
  return aside;
}

/** Frees the blocks that a closed log had allocated ahead. */
export async function trimLog(directory: string): Promise<void> {
  const last = (await namesIn(directory)).at(-1);
  if (last === undefined || !(await readdir(directory)).includes('next')) return;
  const lock = await lockIfPossible({ path: resolve(directory, '.lock'), pollIntervalMs: 20, deadlineMs: 20 });
  try {
    const length = writtenAfter(await readLogFile(directory, last), 0);
    if (length > 0) await truncate(join(directory, last), length);
    await rm(join(directory, 'next'));
  } finally {
    lock.release();
  }
}

export async function firstHeader(directory: string): Promise<SegmentHeader | null> {
  const [first] = await namesIn(directory);
  return first === undefined ? null : headerOfFile(join(directory, first)).catch(() => null);
}

export async function headerOfFile(path: string): Promise<SegmentHeader | null> {
  const file = await open(path);
  const { buffer } = await file.read(Buffer.alloc(HEADER_BYTES)).finally(() => file.close());
  const record = parseRecord(buffer.toString('utf8', 0, Math.max(0, buffer.indexOf('\n'))));
  return record === null ? null : headerOf(record);
}

function namesIn(directory: string): Promise<readonly string[]> {
  return segmentNames(directory).catch(() => []);
}
