import { randomBytes } from 'node:crypto';
import { mkdir, readdir, rename, rm, rmdir, truncate } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import type { KmsConfig } from '../config/kms-config.ts';
import { NO_HISTORY } from '../rotation/key-history.ts';
import type { EpochLogs } from '../rotation/next-activation.ts';
import { lockIfPossible } from '../store/open-key-store.ts';
import { logDirectory, loggedEpochs } from './epoch-logs.ts';
import { appsHeldTo, keyHistory, versionsBeforeMark } from './log-history.ts';
import { headerOfFile, readLogFile } from './read-log.ts';
import { type SegmentHeader, writtenAfter } from './segment.ts';
import { SegmentFiles, segmentNames } from './segment-files.ts';

// What a rotation needs of the audit logs that are not being written.

/** Milliseconds for which a report waits while a long log is read for the first time. */
const HISTORY_MS = 5_000;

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
    appsHeldTo: (rootEpoch, currentEpoch) => appsHeldTo(base, rootEpoch, currentEpoch),
    history: () => keyHistory(base, { signal: AbortSignal.timeout(HISTORY_MS) }),
    versionsBeforeMark: (appId, marked) => versionsBeforeMark(base, appId, marked),
  };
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

function namesIn(directory: string): Promise<readonly string[]> {
  return segmentNames(directory).catch(() => []);
}
