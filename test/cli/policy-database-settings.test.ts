// No result depends on the settings of the server, or on variables that the guide does not name.
import { spawnSync } from 'node:child_process';
import { chmodSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, vi } from 'vitest';
import { postgresProgram } from '../../bench/postgres-server.ts';
import { connectToPrimary } from '../../src/policy-service/database/connection.ts';
import { readDatabaseUrl } from '../../src/policy-service/database/database-url.ts';
import { scratch } from '../support/native/addon.ts';
import { pgbouncer } from '../support/pgbouncer.ts';
import { postgres } from '../support/postgres.ts';
import { edit, openDatabase, storeOf } from '../support/unkind-database.ts';

vi.setConfig({ testTimeout: 180_000 });
const SOON = { timeout: 30_000 };
const TEXT = { gatewayAppId: `é€𝄞 '); \\' $$ \\` };

const SETTINGS = {
  DateStyle: 'SQL, DMY',
  TimeZone: 'Asia/Kathmandu',
  IntervalStyle: 'sql_standard',
  extra_float_digits: '-15',
  client_encoding: 'SJIS',
  standard_conforming_strings: 'off',
  backslash_quote: 'off',
  bytea_output: 'escape',
  array_nulls: 'off',
  transform_null_equals: 'on',
  quote_all_identifiers: 'on',
  client_min_messages: 'debug5',
  default_transaction_isolation: 'serializable',
  default_transaction_deferrable: 'on',
  synchronous_commit: 'off',
  session_replication_role: 'replica',
  row_security: 'off',
  exit_on_error: 'on',
  statement_timeout: '1h',
  lock_timeout: '1ms',
  idle_in_transaction_session_timeout: '1ms',
  idle_session_timeout: '1h',
  search_path: '',
};

it('numbers, times, authors and text are the same under other settings', async (context) => {
  const { server } = await openDatabase(context);
  for (const role of ['keeper', 'editor', 'service'])
    server.sql(
      Object.entries(SETTINGS)
        .map(([name, value]) => `ALTER ROLE ${role} SET ${name} = '${value}';`)
        .join(''),
    );
  server.sql('ALTER ROLE service SET default_transaction_read_only = on');
  await edit(server.url('keeper'));
  const store = storeOf(server.url('service'));
  for (let number = 2; number <= 12; number++) {
    const row = await edit(server.url('editor'), TEXT);
    expect(row).toMatchObject({ number, parent: number - 1, author: 'editor' });
    expect(JSON.parse(String(row?.document))).toMatchObject(TEXT);
    expect(await store.revision()).toBe(number);
  }
  const connection = await connectToPrimary(readDatabaseUrl(server.url('service')));
  const limits = `SELECT setting FROM pg_settings WHERE name IN ('idle_session_timeout', 'lock_timeout', 'statement_timeout') ORDER BY name`;
  const { rows } = await connection.query(limits, 10_000).finally(connection.close);
  expect(rows.map((row) => row['setting'])).toEqual(['0', '0', '8500']);
  const time = (await edit(server.url('editor')))?.time.toISOString();
  expect(
    server.sql(`SELECT revision FROM dstack_policy WHERE date_trunc('milliseconds', created_at) = '${time}'`),
  ).toBe('13');

  server.sql(
    `ALTER TABLE dstack_policy ENABLE ROW LEVEL SECURITY; CREATE POLICY some_rows ON dstack_policy USING (true)`,
  );
  expect(await store.revision()).toBe(13);
  server.sql('ALTER POLICY some_rows ON dstack_policy USING (revision < 14)');
  expect(await store.revision()).toContain('row security that can hide a revision');
  server.sql('ALTER TABLE dstack_policy DISABLE ROW LEVEL SECURITY');
  await expect.poll(store.revision, SOON).toBe(13);
});

it('a definite refusal says that nothing was stored', async (context) => {
  const server = await postgres(context);
  for (const encoding of ['latin1', 'sql_ascii'])
    server.sql(`CREATE DATABASE ${encoding} ENCODING '${encoding}' LOCALE 'C' TEMPLATE template0`);
  expect((await edit(server.url('postgres', 'sql_ascii'), TEXT))?.document).toContain('é€𝄞');
  expect((await edit(server.url('postgres', 'latin1'), { gatewayAppId: 'é' }))?.document).toContain('é');
  const refusal = (code: string) => ({ code, message: expect.stringContaining('nothing was stored') });
  await expect(edit(server.url('postgres', 'latin1'), TEXT)).rejects.toMatchObject(refusal('REFUSED'));
  server.sql('ALTER ROLE postgres SET default_transaction_read_only = on');
  for (const database of ['latin1', 'policy'])
    await expect(edit(server.url('postgres', database))).rejects.toMatchObject(refusal('UNAVAILABLE'));
});

it('target_session_attrs=read-write passes over a former primary that has become read-only, as psql does', async (context) => {
  const [former, present] = [await postgres(context), await postgres(context)];
  for (const server of [former, present, present]) await edit(server.url());
  const url = former.url().replace('/policy', `,127.0.0.1:${present.port}/policy?target_session_attrs=read-write`);
  const store = storeOf(url);
  expect(await store.revision()).toBe(1);
  former.sql('ALTER SYSTEM SET default_transaction_read_only = on; SELECT pg_reload_conf()');
  await expect.poll(store.revision, SOON).toBe(2);
  expect(await edit(url)).toMatchObject({ number: 3 });
  const psql = spawnSync(postgresProgram('psql'), ['-XAtc', 'SELECT max(revision) FROM dstack_policy', url]);
  expect(String(psql.stdout)).toBe('3\n');
});

it('other variables of libpq have no effect, also behind a pooler', async (context) => {
  const server = await postgres(context);
  const url = await pgbouncer(context, server, { pool_mode: 'transaction' });
  const variables = {
    PGOPTIONS: '-c default_transaction_read_only=on',
    PGSSLNEGOTIATION: 'direct',
    PGREPLICATION: 'true',
    PGSSLMODE: 'require',
    PGCLIENT_ENCODING: 'latin1',
    PGCLIENTENCODING: 'latin1',
    PGBINARY: '1',
    PGHOST: '/nowhere',
    PGPORT: '1',
    PGDATABASE: 'other',
    PGAPPNAME: 'other',
  };
  for (const [name, value] of Object.entries(variables)) vi.stubEnv(name, value);
  for (const place of [server.url(), url('postgres')]) expect((await edit(place, TEXT))?.document).toContain('é€𝄞');
});

it('a login succeeds with the password files and variables with which psql logs in', async (context) => {
  const [server, home] = [await postgres(context), await scratch()];
  await edit(server.url());
  server.sql(`CREATE ROLE "a:b" LOGIN SUPERUSER PASSWORD 'p:\\ é'`);
  await server.configure({
    hba_file: server.file(
      'hba',
      'local all postgres trust\nlocal all all scram-sha-256\nhost all all all scram-sha-256\n',
    ),
  });
  const [good, tcp] = [String.raw`p\:\\ é`, `postgresql://127.0.0.1:${server.port}/policy`];
  const socket = `postgresql:///policy?host=${server.folder}&port=${server.port}`;
  const any = (password: string): string => `*:*:*:*:${password}\n`;
  const own = String.raw`127.0.0.1:${server.port}:policy:a\:b:`;
  const cases: [logsIn: boolean, file: string, more?: { env?: object; mode?: number; url?: string }][] = [
    [true, `${own}${good}\n${any('other')}`],
    [false, `${any('other')}${own}${good}\n`],
    [true, `#${any('other')}\n\n*:*:*\n${own}${good}`],
    [true, `${own}${good}\r\r\n`],
    [false, `${own}${good} \n`],
    [false, ` ${own}${good}\n`],
    [false, `${own}${good}\\`],
    [false, `\\*:*:*:*:${good}\n127.*:*:*:*:${good}\n127x0.0.1:*:*:*:${good}\n*:*:POLICY:*:${good}\n`],
    [false, `localhost:*:*:*:${good}\n`],
    [true, `localhost:*:*:*:other\n${server.folder}:*:*:*:${good}\n`, { url: socket }],
    [true, `localhost:*:*:*:other\n${any(good)}`, { url: socket }],
    [true, any(good), { mode: 0o400 }],
    [false, any(good), { mode: 0o640 }],
    [false, any(good), { mode: 0o601 }],
    [true, any(good), { env: { PGPASSWORD: '' } }],
    [false, any(good), { env: { PGPASSFILE: home } }],
    [false, any(good), { env: { PGPASSFILE: join(home, 'absent') } }],
    [false, any(good), { env: { PGPASSWORD: 'other' } }],
    [true, any('other'), { env: { PGPASSWORD: 'p:\\ é' } }],
  ];
  // The psql of PostgreSQL 14 ignores HOME.
  if (!server.sql('SHOW server_version').startsWith('14.')) cases.push([true, any(good), { env: { PGPASSFILE: '' } }]);
  const attempt = async (file: string, { env = {}, mode = 0o600, url = tcp } = {}) => {
    const path = join(home, '.pgpass');
    writeFileSync(path, file);
    chmodSync(path, mode);
    vi.unstubAllEnvs();
    for (const [name, value] of Object.entries({ HOME: home, PGPASSFILE: path, PGUSER: 'a:b', ...env }))
      vi.stubEnv(name, value);
    const psql = spawnSync(postgresProgram('psql'), ['-Xwc', 'SELECT 1', url]).status === 0;
    const ours = await edit(url).then(
      () => true,
      (error) => error.code !== 'REFUSED' && error,
    );
    chmodSync(path, 0o600);
    return { psql, ours };
  };
  for (const [logsIn, file, more] of cases)
    expect(await attempt(file, more), JSON.stringify([file, more])).toEqual({ psql: logsIn, ours: logsIn });
  // `pgpass` takes a colon after the password, and a needless backslash, for a part of the field.
  for (const file of [`${own}${good}:a remark\n`, `*:*:p\\olicy:*:${good}\n`])
    expect(await attempt(file), file).toEqual({ psql: true, ours: false });
  for (const file of [`\uFEFF${own}${good}\n`, `${own}\n${any(good)}`, `*:0${server.port}:*:*:${good}\n`])
    expect(await attempt(file), file).toEqual({ psql: false, ours: true });
  // A line for `localhost` counts for every socket.
  expect(await attempt(`localhost:*:*:*:${good}\n`, { url: socket })).toEqual({ psql: false, ours: true });
});
