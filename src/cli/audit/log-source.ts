import { mkdtempSync, rmSync } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { logDirectories } from '../../kms/audit/epoch-logs.ts';
import type { StoredLog } from '../../kms/audit/log-pages.ts';
import { releaseCountIn } from '../../kms/audit/read-log.ts';
import { printable } from '../../lib/encoding/printable.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import type { CommandOutput } from '../command-result.ts';
import { type AdminCall, createAdminCall } from '../shared/admin/admin-client.ts';
import { copyEnd, copyLogs, inCopy, type IsEnough } from './copy-logs.ts';
import { reachesBackTo } from './log-since.ts';
import { assertOneKms, fetchList, type RemoteLogs } from './remote-logs.ts';

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

export interface SourceOptions {
  readonly admin?: string;
  readonly rootCa?: string;
}

/** The command, with what says how much of a log it needs. */
type Reader =
  | { readonly command: 'verify' }
  | { readonly command: 'tail'; readonly releases: number }
  | { readonly command: 'export'; readonly since: string | null };

/** The logs that the KMS says it has, and the problems of fetching them. Both are empty without `--admin`. */
type Fetched = Pick<RemoteLogs, 'logs' | 'problems'>;

export interface LogSource extends Fetched {
  readonly path: string;
  /** Fetches new records into `path`. */
  readonly refresh: () => Promise<Fetched>;
  /** Fetches the earlier files that a temporary copy has left out. */
  readonly complete: () => Promise<void>;
}

/**
 * Runs `read` on the files that a command names. With `--admin` they are a copy of the KMS's: in `path`, or temporary.
 * A temporary copy has only the files that the reader needs.
 * @throws CommandError
 */
export async function onSource<T>(
  path: string | undefined,
  { admin, rootCa }: SourceOptions,
  reader: Reader,
  output: CommandOutput,
  read: (source: LogSource) => Promise<T>,
): Promise<T> {
  const warn = (text: string): void => output.err(printable(text));
  for (const folder of path === undefined || reader.command === 'export' ? [] : await earlierFolders(path))
    warn(`warning: the records in ${folder} are not read: repeat the command with that folder alone`);
  if (admin === undefined) {
    if (path === undefined) throw new CommandError('USAGE', 'name the folder of a log, or a KMS with --admin');
    if (rootCa !== undefined) throw new CommandError('USAGE', '--root-ca needs an https address in --admin');
    const nothing = { logs: [], problems: [] };
    return read({ ...nothing, path, refresh: async () => nothing, complete: async () => undefined });
  }
  if (path === '-') throw new CommandError('USAGE', 'with --admin, the argument is a folder for the copy');
  const call = createAdminCall({ config: null, address: admin, rootCa: rootCa ?? null, warn });
  const first = await logsOf(call, reader.command !== 'tail');
  await assertOneKms(call);
  const use = async (folder: string): Promise<T> => {
    const copy = async (remote: RemoteLogs): Promise<Fetched> => {
      const found = await inCopy(folder, () => copyLogs(call, folder, remote, (note) => warn(`warning: ${note}`)));
      return { logs: remote.logs, problems: [...remote.problems, ...found] };
    };
    const copyEnds = async (endOf: (log: StoredLog) => IsEnough | Promise<IsEnough>): Promise<void> => {
      if (path !== undefined) return;
      for (const log of first.logs) await inCopy(folder, async () => copyEnd(call, folder, log, await endOf(log)));
    };
    if (reader.command === 'tail') await copyEnds(() => hasMoreThan(reader.releases));
    const since = reader.command === 'export' ? reader.since : null;
    if (since !== null) await copyEnds((log) => reachesBackTo(call, log, since));
    return read({
      ...(await copy(first)),
      path: folder,
      refresh: async () => copy(await logsOf(call, false)),
      complete: () => copyEnds(() => () => false),
    });
  };
  return path === undefined ? inTemporaryFolder(use) : use(path);
}

/** The subfolders with saved logs that the KMS's logs no longer continue. */
export async function earlierFolders(path: string): Promise<string[]> {
  const names = await readdir(path).catch(() => []);
  const folders: string[] = [];
  for (const name of names.filter((one) => one.startsWith('earlier-')).toSorted()) {
    // An interrupted move can leave an empty one. One that cannot be listed stays, so that its reader reports it.
    const logs = await logDirectories(join(path, name)).catch(() => null);
    if (logs?.length !== 0) folders.push(join(path, name));
  }
  return folders;
}

function hasMoreThan(releases: number): IsEnough {
  let found = 0;
  return (_name, bytes) => (found += releaseCountIn(bytes)) > releases;
}

async function logsOf(call: AdminCall, sign: boolean): Promise<RemoteLogs> {
  const remote = await fetchList(call, sign);
  if (remote.logs.length > 0) return remote;
  const noDisk = 'this KMS keeps no audit log on a disk: give its process log in place of --admin';
  throw new CommandError('USAGE', remote.problems.join('; ') || noDisk);
}

/** The folder also goes when the command is interrupted, which is how `--follow` ends. */
async function inTemporaryFolder<T>(use: (folder: string) => Promise<T>): Promise<T> {
  const folder = mkdtempSync(join(tmpdir(), 'dstack-audit-'));
  const remove = (): void => {
    rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
    process.off('exit', remove);
    for (const signal of SIGNALS) process.off(signal, interrupt);
  };
  const interrupt = (signal: NodeJS.Signals): void => {
    remove();
    process.kill(process.pid, signal);
  };
  process.on('exit', remove);
  for (const signal of SIGNALS) process.on(signal, interrupt);
  return use(folder).finally(remove);
}
