// The password of a login, from the variables and the file from which psql takes it.
import type { Stats } from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { getPassword } from 'pgpass/lib/helper.js';
import { decodeText } from '../../lib/encoding/text.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { readOrThrow } from '../../lib/errors/format-error.ts';
import { FileError, readWholeFileSync } from '../../lib/files/read-file.ts';

export interface Login {
  /** As in the URL, or the folder of a unix socket. */
  readonly host: string;
  readonly port: number;
  readonly database: string;
  readonly user: string;
}

const MAX_FILE_BYTES = 1024 * 1024;
/** libpq calls its default folder `localhost`. That folder is one of these, depending on who has built it. */
const DEFAULT_FOLDERS: readonly string[] = ['/var/run/postgresql', '/run/postgresql', '/tmp'];

/**
 * The file is read for each login, so a password can be changed.
 * @param passfile that of the URL
 * @throws CommandError REFUSED
 */
export async function passwordOf(login: Login, env: NodeJS.ProcessEnv, passfile?: string): Promise<string> {
  let cause = '';
  try {
    const password = env['PGPASSWORD'] || (await passwordIn(readPasswordFile(env, passfile), login));
    if (password) return password;
  } catch (error) {
    if (!(error instanceof FileError && error.code === 'FILE_ABSENT')) cause = ` (${messageChain(error)})`;
  }
  throw new CommandError(
    'REFUSED',
    `it asks for the password of ${login.user}: put that into ${passfile ?? '~/.pgpass or the file in PGPASSFILE'}, with mode 0600${cause}`,
  );
}

/** The main function of `pgpass` would pass over a file in silence, or complain on standard error. */
function readPasswordFile(env: NodeJS.ProcessEnv, passfile: string | undefined): string {
  const path = passfile || env['PGPASSFILE'] || join(env['HOME'] || userInfo().homedir, '.pgpass');
  const check = ({ mode }: Stats): void => {
    if ((mode & 0o077) !== 0) throw new CommandError('REFUSED', `${path} is open to other users`);
  };
  const bytes = readWholeFileSync(path, MAX_FILE_BYTES, { check });
  return readOrThrow(
    () => decodeText(bytes),
    (reason) => new CommandError('REFUSED', `${path} ${reason}`),
  );
}

/** The first line that matches decides. Where psql finds none for a unix socket, one for `localhost` counts. */
async function passwordIn(text: string, login: Login): Promise<string | undefined> {
  const find = (host: string): Promise<string | undefined> =>
    new Promise((resolve) => getPassword({ ...login, host }, Readable.from([text]), resolve));
  if (!login.host.startsWith('/')) return find(login.host);
  if (DEFAULT_FOLDERS.includes(login.host)) return (await find('localhost')) ?? find(login.host);
  return (await find(login.host)) ?? find('localhost');
}
