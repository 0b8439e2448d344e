import { existsSync } from 'node:fs';
import { mkdir, readdir, rm } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import { statedEnd } from '../../kms/audit/chain.ts';
import { logDirectory } from '../../kms/audit/epoch-logs.ts';
import { type StoredLog, storedLogs } from '../../kms/audit/log-pages.ts';
import { readLogFile } from '../../kms/audit/read-log.ts';
import { firstRecordOf, segmentNames } from '../../kms/audit/segment-files.ts';
import { SUMMARY_FILE } from '../../kms/audit/summary-file.ts';
import { lockIfPossible } from '../../kms/store/open-key-store.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { DurableFiles, isTemporary } from '../../lib/files/durable-files.ts';
import type { AdminCall } from '../shared/admin/admin-client.ts';
import { withProgress } from '../progress.ts';
import { withLogProgress } from './log-progress.ts';
import { assertOneKms, fetchFile, type RemoteLogs } from './remote-logs.ts';
import { VERIFIED_FILE } from './verified-part.ts';

/** Saved bytes that are fetched again. They hold the hash of the last record, which depends on all before it. */
const OVERLAP = 128;
/** Milliseconds to wait for another command that uses the folder. */
const LOCK_MS = 60_000;
const ADVICE = 'The copy is evidence and stays as it is; move it away to copy the log anew';

const disk = new DurableFiles();

/** Makes the folder of a copy, and keeps other commands out of it. @throws CommandError */
export async function inCopy<T>(folder: string, work: () => Promise<T>, deadlineMs = LOCK_MS): Promise<T> {
  try {
    await makeFolder(folder);
    const lock = await withProgress(`Waiting for another command that uses ${folder}`, () =>
      lockIfPossible({ path: resolve(folder, '.lock'), pollIntervalMs: 50, deadlineMs }),
    );
    return await work().finally(() => lock.release());
  } catch (cause) {
    if (cause instanceof CommandError || !(cause instanceof Error && 'code' in cause)) throw cause;
    throw new CommandError('USAGE', `cannot use ${folder} as a copy: ${messageChain(cause)}`, { cause });
  }
}

/**
 * Adds the records that `folder` lacks, and verifies none. A saved file is only ever replaced by a longer one.
 * @param moved told at once when saved records were moved to a subfolder
 * @returns the ways in which the KMS contradicts the copy
 */
export async function copyLogs(
  call: AdminCall,
  folder: string,
  remote: RemoteLogs,
  moved: (note: string) => void,
): Promise<string[]> {
  const { logs } = remote;
  const problems: string[] = [];
  const move = async (which: readonly StoredLog[], why: string): Promise<void> => {
    await assertOneKms(call);
    moved(`${why} now in ${await setAside(folder, which)}`);
  };
  const isPresent = (own: StoredLog): boolean =>
    logs.some(({ log, rootEpoch }) => log === own.log && rootEpoch === own.rootEpoch);
  let saved = await storedLogs(folder);
  if (saved.length > 0 && logs.length > 0 && !saved.some(isPresent)) {
    await move(saved, 'the KMS has begun another log; the saved one is');
    saved = [];
  }
  for (const { log, rootEpoch } of saved.filter((own) => !isPresent(own)))
    problems.push(`the KMS no longer has log ${log} of root epoch ${rootEpoch}, which is in ${folder}. ${ADVICE}`);
  for (const { rootEpoch, firstFile, lastFile } of logs) {
    const own = saved.find((each) => each.rootEpoch === rootEpoch);
    if (own !== undefined && !isPresent(own)) continue;
    const directory = logDirectory(folder, rootEpoch);
    await makeFolder(directory);
    for (const name of (await readdir(directory)).filter(isTemporary))
      if (name.startsWith('.audit-') || name.startsWith(`.${VERIFIED_FILE}`))
        await rm(join(directory, name), { force: true });
    const isBehind = own !== undefined && own.lastFile < firstFile;
    if (isBehind && (await lastRecordIn(directory, own.lastFile)) + 1 < (firstRecordOf(firstFile) ?? 0))
      await move([own], 'the KMS has deleted records that were never saved; those before them are');
    const from = own === undefined || isBehind ? firstFile : own.lastFile;
    if (!(await extend(call, directory, { rootEpoch, firstFile: from, lastFile })))
      problems.push(
        `the log of root epoch ${rootEpoch} was cut or rewritten: the KMS lacks records that are in ${folder}. ${ADVICE}`,
      );
  }
  return problems;
}

/** Gets the files of a log from the newest back, until it returns true. */
export type IsEnough = (name: string, bytes: Buffer) => boolean;

/** Copies the newest files of a log into a temporary folder, in place of any that are there. */
export function copyEnd(call: AdminCall, folder: string, log: StoredLog, isEnough: IsEnough): Promise<void> {
  const { rootEpoch, lastFile } = log;
  const directory = logDirectory(folder, rootEpoch);
  return withLogProgress('Fetching', async (onFile) => {
    await makeFolder(directory);
    for (let name = lastFile; name !== '';) {
      onFile(name, lastFile);
      const { bytes, previousFile } = await fetchFile(call, rootEpoch, name, 0);
      if (bytes.length > 0) await disk.replace(join(directory, name), bytes, 0o600);
      name = isEnough(name, bytes) ? '' : previousFile;
    }
  });
}

/** Completes the copy's files, and adds those that it lacks. It leaves out a file that would stand before a hole. */
export async function mergeFiles(directory: string, paths: readonly string[]): Promise<void> {
  for (const path of paths.toSorted((one, other) => basename(other).localeCompare(basename(one)))) {
    const name = basename(path);
    const [saved, other] = [await wholeLines(directory, name), await wholeLines(dirname(path), name)];
    const next = (await segmentNames(directory)).find((one) => one > name);
    if (next !== undefined && firstRecordOf(next) !== 1 + (await lastRecordIn(dirname(path), name))) continue;
    if (other.length > saved.length && other.subarray(0, saved.length).equals(saved))
      await disk.replace(join(directory, name), other, 0o600);
  }
}

/** Copies from `firstFile` on. Returns false if the KMS's file does not continue the saved one. */
function extend(
  call: AdminCall,
  directory: string,
  { rootEpoch, firstFile, lastFile }: Omit<StoredLog, 'log'>,
): Promise<boolean> {
  return withLogProgress('Fetching', async (onFile) => {
    for (let name = firstFile; name !== '';) {
      onFile(name, lastFile);
      const saved = await wholeLines(directory, name);
      const known = saved.subarray(-OVERLAP);
      const { bytes, nextFile } = await fetchFile(call, rootEpoch, name, saved.length - known.length);
      if (!bytes.subarray(0, known.length).equals(known)) return false;
      if (bytes.length > known.length) {
        const whole = saved.length === 0 ? bytes : Buffer.concat([saved, bytes.subarray(known.length)]);
        await disk.replace(join(directory, name), whole, 0o600);
      }
      name = nextFile;
    }
    return true;
  });
}

/** A file that was copied by other means may end in zeros. */
async function wholeLines(directory: string, name: string): Promise<Buffer> {
  const bytes = existsSync(join(directory, name)) ? await readLogFile(directory, name) : Buffer.alloc(0);
  return bytes.subarray(0, bytes.lastIndexOf('\n') + 1);
}

async function lastRecordIn(directory: string, name: string): Promise<number> {
  const lines = (await wholeLines(directory, name)).subarray(0, -1);
  return statedEnd(lines.toString('utf8', lines.lastIndexOf('\n') + 1))?.count ?? 0;
}

/** The subfolder is named after the file that moves last, so a run that was killed goes on with the same one. */
async function setAside(folder: string, logs: readonly StoredLog[]): Promise<string> {
  const { log = '', lastFile = '', rootEpoch: newest = 0 } = logs.at(-1) ?? {};
  const base = join(folder, `earlier-${log.replace(/[^0-9a-f]/g, '').slice(0, 32)}-${firstRecordOf(lastFile)}`);
  let aside = base;
  for (let n = 2; existsSync(join(logDirectory(aside, newest), lastFile)); n++) aside = `${base}.${n}`;
  await makeFolder(aside);
  for (const { rootEpoch } of logs) {
    const [from, to] = [logDirectory(folder, rootEpoch), logDirectory(aside, rootEpoch)];
    await makeFolder(to);
    const beside = [VERIFIED_FILE, SUMMARY_FILE].filter((name) => existsSync(join(from, name)));
    for (const name of [...beside, ...(await segmentNames(from))])
      await disk.rename(join(from, name), join(to, name), [to, from]);
  }
  return aside;
}

async function makeFolder(path: string): Promise<void> {
  if ((await mkdir(path, { recursive: true, mode: 0o700 })) !== undefined) await disk.syncDirectory(dirname(path));
}
