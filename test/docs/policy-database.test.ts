import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { postgresProgram } from '../../bench/postgres-server.ts';
import { scratch } from '../support/native/addon.ts';
import { follow } from '../support/page.ts';
import { policyCommand, version } from '../support/policy-database.ts';
import { postgres } from '../support/postgres.ts';
import { edit } from '../support/unkind-database.ts';

const guide = (name: string): string => readFileSync(new URL(`../../docs/${name}.md`, import.meta.url), 'utf8');

it('a team edits its policy, reads the history, and changes a field by hand', async (context) => {
  const [server, folder] = [await postgres(context), await scratch()];
  writeFileSync(join(folder, 'first.json'), '{}\n');
  await policyCommand(`import first.json --policy ${server.url()}`, { cwd: folder });
  const env = { POLICY: server.url(), APP: 'a1'.repeat(20), HASH: version(7) };
  onTestFinished(
    await follow('docs/guides/policy-service.md', { folder, env, from: 'Change the policy', to: 'Work in a team' }),
  );
  expect(server.sql('SELECT document FROM dstack_policy WHERE revision = 4')).toContain('gatewayAppId');
});

it('the step after a point-in-time recovery ends the wait for a standby that is gone', async (context) => {
  const server = await postgres(context);
  await edit(server.url());
  // The guide's own step sets it in postgresql.auto.conf, which a base backup brings back.
  const statementsAfter = (text: string): string => {
    const [, ...statements] =
      /`(ALTER SYSTEM .*?)` and `(.*?)`/.exec(guide('reference/policy-database').split(text)[1] ?? '') ?? [];
    expect(statements, text).toHaveLength(2);
    return statements.join(';\n');
  };
  server.sql(statementsAfter('### Add a standby'));
  await server.configure({});
  const waiting = edit(server.url());
  const waits = () => server.sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'");
  await expect.poll(waits, { timeout: 20_000 }).toBe('1');
  server.sql(statementsAfter('A point-in-time recovery'));
  expect(await waiting).toMatchObject({ number: 2 });
  expect(await edit(server.url())).toMatchObject({ number: 3 });
}, 60_000);

it('a colleague who leaves loses their login and their open session, and the history keeps their name', async (context) => {
  const server = await postgres(context);
  await edit(server.url());
  server.sql('CREATE ROLE policy_editors; GRANT SELECT, INSERT ON dstack_policy TO policy_editors');
  server.sql(String(/'(CREATE ROLE bob .*?)'/.exec(guide('guides/policy-service'))?.[1]));
  await edit(server.url('bob'));
  const session = spawn(postgresProgram('psql'), ['-X', '-c', 'SELECT pg_sleep(60)', server.url('bob')]);
  onTestFinished(() => void session.kill());
  const ended = once(session, 'exit');
  const sleeping = () => server.sql("SELECT usename FROM pg_stat_activity WHERE wait_event = 'PgSleep'");
  await expect.poll(sleeping, { timeout: 20_000 }).toBe('bob');

  expect(guide('guides/policy-service')).toContain(
    '(after-a-leak.md#take-the-policy-back), with the first two statements',
  );
  const [, block = ''] = /# Take the policy back\n[^]*?```sql\n([^]*?)```/.exec(guide('guides/after-a-leak')) ?? [];
  server.sql(block.split('\n').slice(0, 2).join('\n').replaceAll('alice', 'bob'));
  expect(await ended).toEqual([2, null]);
  await expect(edit(server.url('bob'))).rejects.toThrow('not permitted to log in');
  server.sql(String(/`(DROP ROLE .*?)`/.exec(guide('guides/policy-service'))?.[1]));
  expect(await policyCommand(`history --policy ${server.url()}`)).toContain('revision 2 by bob');
}, 60_000);
