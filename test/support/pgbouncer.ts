import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { expect, onTestFinished, type TestContext } from 'vitest';
import { postgresProgram, type PostgresServer, SERVER_USER } from '../../bench/postgres-server.ts';
import { sparePort } from '../../src/cli/dev/free-port.ts';

export const POOL_MODES = ['session', 'transaction', 'statement'] as const;

/** PgBouncer before a server, until the test ends. It admits the roles that exist by now. @returns the URL for a login */
export async function pgbouncer(
  { skip }: TestContext,
  server: PostgresServer,
  settings: Readonly<Record<string, string | number>>,
): Promise<(user: string) => string> {
  const folders = ['/usr/sbin', ...(process.env['PATH'] ?? '').split(delimiter)];
  const program = folders.map((folder) => join(folder, 'pgbouncer')).find((path) => existsSync(path));
  if (program === undefined && process.env['REQUIRE_DEVICES'] === '1') throw new Error('PgBouncer is not installed');
  if (program === undefined) return skip('PgBouncer is not installed');
  const port = await sparePort();
  const users = server.file(
    `users-${port}`,
    `${server.sql(`SELECT format('"%s" ""', rolname) FROM pg_catalog.pg_roles`)}\n`,
  );
  const all = {
    listen_addr: '127.0.0.1',
    listen_port: port,
    unix_socket_dir: '',
    auth_type: 'trust',
    auth_file: users,
    ...settings,
  };
  const lines = [
    '[databases]',
    `policy = host=127.0.0.1 port=${server.port}`,
    '[pgbouncer]',
    ...Object.entries(all).map((pair) => pair.join(' = ')),
  ];
  const child = spawn(program, [server.file(`pool-${port}.ini`, `${lines.join('\n')}\n`)], {
    ...SERVER_USER,
    stdio: 'ignore',
  });
  const ended = once(child, 'exit');
  onTestFinished(async () => {
    child.kill('SIGKILL');
    await ended;
  });
  const url = (user: string): string => `postgresql://${user}@127.0.0.1:${port}/policy`;
  await expect
    .poll(() => spawnSync(postgresProgram('pg_isready'), ['--dbname', url('postgres')]).status, { timeout: 30_000 })
    .toBe(0);
  return url;
}
