// The sections with containers are in test/machine/rehearsal.test.ts.
import { globSync, readFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { postgresPrograms } from '../../bench/postgres-server.ts';
import { updateDatabase } from '../../src/cli/dev/practice-database.ts';
import { readManifest } from '../../src/cli/shared/development/folder.ts';
import type { Workspace } from '../../src/cli/dev/workspace.ts';
import { statusFleet } from '../../src/cli/fleet/commands.ts';
import { loadPolicy } from '../../src/cli/policy/edit.ts';
import { homeFolder } from '../support/bin/dev.ts';
import { follow } from '../support/page.ts';
import { policyCommand, version } from '../support/policy-database.ts';
import { postgres } from '../support/postgres.ts';

const SOUND = /No problem was found/;

it('a practice fleet follows its fleet.toml to a database, and comes through a restore', async (context) => {
  const [server, home] = [await postgres(context), homeFolder()];
  const directory = join(home, 'restore');
  vi.stubEnv('PATH', `${postgresPrograms()}${delimiter}${process.env['PATH']}`);
  const status = async () =>
    (await statusFleet({ file: join(directory, 'fleet.toml'), without: [] }, () => undefined)).text.join('\n');
  const sessions = () => server.sql("SELECT count(*) FROM pg_stat_activity WHERE datname = 'policy'", 'postgres');
  const before = async (command: string): Promise<void> => {
    if (!command.startsWith('pg_dump')) return;
    await expect.poll(sessions, { timeout: 60_000 }).not.toBe('0');
    await expect.poll(status, { timeout: 30_000 }).toMatch(SOUND);
  };
  const own = { '--replicas 2': '--replicas 2 --kms-port 0 --agent-port 0' };
  const env = { HOME: home, POLICY: `${server.url()}?sslmode=disable&target_session_attrs=primary` };
  onTestFinished(await follow('docs/guides/development.md', { folder: home, env, own, before }));

  const saved = globSync(join(directory, 'backups/*/policy.json')).toSorted().at(-1);
  await policyCommand(`import ${saved} --replace ${(await loadPolicy(server.url())).number} --policy ${server.url()}`);
  await expect.poll(status, { timeout: 30_000 }).toMatch(SOUND);

  // A version that `dstack dev` comes to allow reaches the database, and the revoked one stays out.
  const { appId } = JSON.parse(readFileSync(join(directory, 'system.json'), 'utf8'));
  const generated = structuredClone(readManifest(directory).settings['policy.json']) as {
    apps: Record<string, { composeHashes: string[] }>;
  };
  generated.apps[appId]?.composeHashes.push(version(7));
  await updateDatabase({ directory, paths: { policy: join(directory, 'policy.json') } } as Workspace, generated);
  expect((await loadPolicy(server.url())).get(['apps', appId, 'composeHashes'])).toEqual([version(7)]);

  // The shell of this fleet edits the policy that is in force, in any folder.
  const inShell = { cwd: home, env: { DSTACK_DEV_DIR: directory } };
  const unused = readFileSync(join(directory, 'policy.json'), 'utf8');
  expect(await policyCommand(`revoke --compose-hash ${version(7)}`, inShell)).toContain('DEVELOPMENT policy');
  expect((await loadPolicy(server.url())).get(['apps', appId, 'composeHashes'])).toEqual([]);
  expect(await policyCommand('history', inShell)).toContain(`- apps.${appId}.composeHashes ${version(7)}`);
  expect(readFileSync(join(directory, 'policy.json'), 'utf8')).toBe(unused);
}, 300_000);
