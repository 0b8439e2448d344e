import { mkdtempSync, rmSync } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { printable } from '../../lib/encoding/printable.js';
import { CommandError } from '../../lib/errors/command-error.js';
import type { CommandOutput } from '../command-result.js';
import { type AdminCall, createAdminCall } from '../shared/admin/admin-client.js';
import { copyEnds, copyLogs, inCopy } from './copy-logs.js';
import { fetchList, type RemoteLogs } from './remote-logs.js';

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

export interface SourceOptions {
  readonly admin?: string;
  readonly rootCa?: string;
}

/** The logs that the KMS says it has, and the problems of fetching them. Both are empty without `--admin`. */
type Fetched = Pick<RemoteLogs, 'logs' | 'problems'>;

export interface LogSource extends Fetched {
  readonly path: string;
  /** Fetches new records into `path`. */
  readonly refresh: () => Promise<Fetched>;
}

/**
 * Runs `read` on the files that a command names. With `--admin` they are a copy of the KMS's: in `path`, or temporary.
 * @param releases for `tail`, which needs only so many and no signature
 * @throws CommandError
 */
export async function onSource<T>(
  path: string | undefined,
  { admin, rootCa, releases }: SourceOptions & { readonly releases?: number },
  output: CommandOutput,
  read: (source: LogSource) => Promise<T>,
): Promise<T> {
  const warn = (text: string): void => output.err(printable(text));
  const names = path === undefined ? [] : await readdir(path).catch(() => []);
  for (const name of names.filter((one) => one.startsWith('earlier-')))
    warn(`warning: the records in ${path}/${name} are not read: repeat the command with that folder alone`);
  if (admin === undefined) {
    if (path === undefined) throw new CommandError('USAGE', 'name the folder of a log, or a KMS with --admin');
    if (rootCa !== undefined) throw new CommandError('USAGE', '--root-ca needs an https address in --admin');
    const nothing = { logs: [], problems: [] };
    return read({ ...nothing, path, refresh: async () => nothing });
  }
  if (path === '-') throw new CommandError('USAGE', 'with --admin, the argument is a folder for the copy');
  const call = createAdminCall({ config: null, address: admin, rootCa: rootCa ?? null, warn });
  const first = await logsOf(call, releases === undefined);
  const use = async (folder: string): Promise<T> => {
    const copy = async (remote: RemoteLogs): Promise<Fetched> => {
      const found = await inCopy(folder, () => copyLogs(call, folder, remote, (note) => warn(`warning: ${note}`)));
      return { logs: remote.logs, problems: [...remote.problems, ...found] };
    };
    if (path === undefined && releases !== undefined)
      await inCopy(folder, () => copyEnds(call, folder, first, releases));
    return read({ ...(await copy(first)), path: folder, refresh: async () => copy(await logsOf(call, false)) });
  };
  return path === undefined ? inTemporaryFolder(use) : use(path);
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
