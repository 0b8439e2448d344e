// The password of a login, from the variables and the file from which psql takes it.
import type { Stats } from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { messageChain } from '../../lib/errors/base.js';
import { CommandError } from '../../lib/errors/command-error.js';
import { FileError, readWholeFileSync } from '../../lib/files/read-file.js';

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

/** The file is read for each login, so a password can be changed. @throws CommandError REFUSED */
export function passwordOf(login: Login, env: NodeJS.ProcessEnv): string {
  let cause = '';
  try {
    const password = env['PGPASSWORD'] || passwordIn(readPasswordFile(env), login);
    if (password) return password;
  } catch (error) {
    if (!(error instanceof FileError && error.code === 'FILE_ABSENT')) cause = ` (${messageChain(error)})`;
  }
  throw new CommandError(
    'REFUSED',
    `it asks for the password of ${login.user}: put that into ~/.pgpass or the file in PGPASSFILE, with mode 0600${cause}`,
  );
}

function readPasswordFile(env: NodeJS.ProcessEnv): string {
  const path = env['PGPASSFILE'] || join(env['HOME'] || userInfo().homedir, '.pgpass');
  const check = ({ mode }: Stats): void => {
    if ((mode & 0o077) !== 0) throw new CommandError('REFUSED', `${path} is open to other users`);
  };
  return readWholeFileSync(path, MAX_FILE_BYTES, { check }).toString();
}

/** The first line that matches decides. Where psql finds none for a unix socket, one for `localhost` counts. */
function passwordIn(text: string, login: Login): string | undefined {
  const lines = text.split('\n').filter((line) => !line.startsWith('#'));
  const find = (...hosts: string[]): string | undefined => {
    const fields = [hosts, [String(login.port)], [login.database], [login.user]];
    const start = new RegExp(`^${fields.map((values) => `(?:\\*|${values.map(spellings).join('|')}):`).join('')}`, 'u');
    const line = lines.find((one) => start.test(one));
    return line && firstField(line.replace(start, ''));
  };
  if (!login.host.startsWith('/')) return find(login.host);
  if (DEFAULT_FOLDERS.includes(login.host)) return find(login.host, 'localhost');
  return find(login.host) ?? find('localhost');
}

/** A pattern for a value in the file. Any character may have a backslash before it, and a backslash must. */
function spellings(value: string): string {
  return value.replaceAll(/./gsu, (one) =>
    one === '\\' ? '\\\\\\\\' : `\\\\?\\u{${one.codePointAt(0)?.toString(16)}}`,
  );
}

function firstField(rest: string): string {
  let end = rest.length;
  while (rest[end - 1] === '\r') end--;
  let field = '';
  for (let at = 0; at < end && rest[at] !== ':'; at++) field += rest[rest[at] === '\\' && at + 1 < end ? ++at : at];
  return field;
}
