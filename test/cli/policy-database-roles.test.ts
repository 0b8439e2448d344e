// deploy/policy/database/roles.sql, with the environments and the rights that its callers have.
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, type TestContext, vi } from 'vitest';
import { postgresProgram } from '../../bench/postgres-server.ts';
import { postgres } from '../support/postgres.ts';
import { edit, storeOf } from '../support/unkind-database.ts';

vi.setConfig({ testTimeout: 180_000 });
const ROOT = join(import.meta.dirname, '../..');
const read = (path: string): string => readFileSync(join(ROOT, path), 'utf8');
const ROLES = `SELECT count(*) FROM pg_roles WHERE rolname LIKE 'policy%'`;
const IS_OPEN = `SELECT has_schema_privilege('public', 'public', 'CREATE')`;
const OWNER_PASSWORD = String.raw`it's :a \secret`;
const SERVICE_LINE = String.raw`*:*:policy:policy_service:se\:cr\\et`;

async function site(context: TestContext) {
  const server = await postgres(context);
  server.sql(
    'GRANT CREATE ON SCHEMA public TO PUBLIC; CREATE ROLE admin LOGIN NOINHERIT CREATEROLE; ALTER DATABASE policy OWNER TO admin',
  );
  await server.configure({
    hba_file: server.file('hba', 'local all all trust\nhost all alice all trust\nhost all all all scram-sha-256\n'),
  });
  const files = {
    POSTGRES_PASSWORD_FILE: server.file('owner', `${OWNER_PASSWORD}\n`),
    SERVICE_PGPASS: server.file(
      'pgpass',
      `# of the instances\r\n*:*:*:other:wrong\r\n${SERVICE_LINE}\r\n*:*:*:*:wrong\r\n`,
    ),
  };
  const run = (user: string, env: object) => {
    const args = ['-X', '-h', server.folder, '-p', String(server.port), '-U', user, '-d', 'policy'];
    const script = join(ROOT, 'deploy/policy/database/roles.sql');
    return spawnSync(postgresProgram('psql'), [...args, '-f', script], {
      env: { ...process.env, ...env },
      encoding: 'utf8',
    });
  };
  const expectWorkingRoles = async (): Promise<void> => {
    server.sql('CREATE ROLE alice LOGIN IN ROLE policy_editors');
    vi.stubEnv('PGPASSWORD', OWNER_PASSWORD);
    await edit(server.url('policy_owner'));
    const row = await edit(server.url('alice'));
    vi.stubEnv('PGPASSWORD', '').stubEnv('PGPASSFILE', files.SERVICE_PGPASS);
    expect(await storeOf(server.url('policy_service')).revision()).toBe(row?.number);
  };
  return { server, files, run, expectWorkingRoles };
}

it('it works as an initial script of the official image, with the variables of the Compose file', async (context) => {
  const { server, files, run, expectWorkingRoles } = await site(context);
  for (const name of Object.keys(files))
    expect(read('deploy/policy/database/docker-compose.yaml')).toContain(`${name}: /`);
  // The entry point exports the content of that file as POSTGRES_PASSWORD and PGPASSWORD, and unsets POSTGRES_PASSWORD_FILE.
  const env = {
    POSTGRES_PASSWORD: OWNER_PASSWORD,
    PGPASSWORD: OWNER_PASSWORD,
    POSTGRES_USER: 'postgres',
    POSTGRES_DB: 'policy',
  };
  expect(run('postgres', { ...env, SERVICE_PGPASS: files.SERVICE_PGPASS })).toMatchObject({ status: 0, stderr: '' });
  expect(server.sql(IS_OPEN)).toBe('f');
  await expectWorkingRoles();
});

it.for([
  ['admin', 'f'],
  ['postgres', 't'],
])('it works for an administrator who is no superuser, where %s owns the schema', async ([owner, isOpen], context) => {
  const { server, files, run, expectWorkingRoles } = await site(context);
  server.sql(`ALTER SCHEMA public OWNER TO ${owner}`);
  const { status, stderr } = run('admin', files);
  expect(status, stderr).toBe(0);
  expect(server.sql(IS_OPEN)).toBe(isOpen);
  expect(stderr.includes('every login can still create tables')).toBe(isOpen === 't');
  await expectWorkingRoles();
});

it('it stops at the first error, changes nothing, and shows no password', async (context) => {
  const { server, files, run } = await site(context);
  const refused = (user: string, env: object, cause: string): void => {
    const before = server.sql(`${ROLES}; ${IS_OPEN}`);
    expect(run(user, env)).toMatchObject({ status: 3, stderr: expect.stringContaining(cause) });
    expect(server.sql(`${ROLES}; ${IS_OPEN}`)).toBe(before);
  };
  for (const name of Object.keys(files))
    for (const path of ['', join(server.folder, 'absent'), server.file('empty', '\n')])
      refused('postgres', { ...files, [name]: path }, name);
  server.sql('CREATE TABLE dstack_policy (); ALTER TABLE dstack_policy OWNER TO admin');
  refused('postgres', files, 'belongs to admin');
  server.sql(
    'DROP TABLE dstack_policy; ALTER SCHEMA public OWNER TO postgres; REVOKE CREATE ON SCHEMA public FROM PUBLIC',
  );
  refused('admin', files, 'did not get their rights');
  server.sql('CREATE ROLE policy_editors');
  refused('postgres', files, 'already exists');
  expect(readFileSync(join(server.folder, 'log'), 'utf8')).not.toContain('secret');
});

it('the statements of the upgrade mend the roles that dstack-node 0.6 left half made', async (context) => {
  const { server, expectWorkingRoles } = await site(context);
  const asAdmin = (text: string) => server.sql(`SET SESSION AUTHORIZATION admin; ${text}`);
  server.sql('ALTER SCHEMA public OWNER TO admin');
  asAdmin(String.raw`CREATE ROLE policy_owner LOGIN PASSWORD $$${OWNER_PASSWORD}$$; CREATE ROLE policy_editors;
    CREATE ROLE policy_service LOGIN PASSWORD 'se:cr\et'; GRANT CREATE ON SCHEMA public TO policy_owner`);
  vi.stubEnv('PGPASSWORD', OWNER_PASSWORD);
  await edit(server.url('policy_owner'));
  asAdmin(String(/```sql\n(GRANT policy_owner[^`]+)```/.exec(read('CHANGELOG.md'))?.[1]));
  await expectWorkingRoles();
});
