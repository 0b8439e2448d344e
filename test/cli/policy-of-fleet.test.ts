import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { DSTACK } from '../support/bin/command.ts';
import { policyCommand, version } from '../support/policy-database.ts';

const ALLOW = `allow --app-id ${'aa'.repeat(20)} --compose-hash ${version(1)}`;

function folderWith(fleetFile: string) {
  const cwd = mkdtempSync(join(tmpdir(), 'of-fleet-'));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  const files = ['a.json', 'b.json'];
  for (const name of files) writeFileSync(join(cwd, name), '{}');
  writeFileSync(join(cwd, 'fleet.toml'), fleetFile);
  const allowing = (): string[] => files.filter((name) => readFileSync(join(cwd, name), 'utf8').includes(version(1)));
  return { cwd, allowing };
}

const REVOKE = `revoke --compose-hash ${version(1)}`;

it.each(['"a.json"', '["a.json"]'])('edits policy = %s, whatever else is wrong in fleet.toml', async (value) => {
  const { cwd, allowing } = folderWith(`policy = ${value}\nmistyped = 1`);
  expect(await policyCommand(ALLOW, { cwd })).toMatch(/Using the policy of fleet.toml: \S+a.json\n/);
  expect(allowing()).toEqual(['a.json']);
  expect(await policyCommand('list', { cwd })).toContain(version(1));
  expect(await policyCommand(REVOKE, { cwd }, 4)).toMatch(/saved, but not known to be in force.*mistyped/s);
  expect(allowing()).toEqual([]);
});

it('names the upgrade step for several files, and saves a revocation in each that is given', async () => {
  const { cwd, allowing } = folderWith('policy = ["a.json", "b.json"]');
  for (const name of ['a.json', 'b.json']) await policyCommand(`${ALLOW} --policy ${name}`, { cwd });
  expect(await policyCommand(REVOKE, { cwd }, 2)).toMatch(/keep only the database or the file.*--policy/);
  for (const name of ['a.json', 'b.json']) await policyCommand(`${REVOKE} --policy ${name}`, { cwd }, 4);
  expect(allowing()).toEqual([]);
  writeFileSync(join(cwd, 'fleet.toml'), 'policy = "a.json"');
  await policyCommand(ALLOW, { cwd });
  await policyCommand(REVOKE, { cwd });
});

it('leaves the meaning of --policy alone, and gives a service no default', async () => {
  const { cwd, allowing } = folderWith('policy = "a.json"');
  expect(await policyCommand(`${ALLOW} --policy b.json`, { cwd })).not.toContain('Using');
  expect(await policyCommand('serve --listen 127.0.0.1:0', { cwd }, 2)).toContain('--policy');
  expect(await policyCommand('history', { cwd }, 2)).toContain('is no database');
  expect(await policyCommand(ALLOW, { cwd, env: { DSTACK_DEV_DIR: cwd } }, 2)).toContain('unset DSTACK_DEV_DIR');
  expect(allowing()).toEqual(['b.json']);
});

it.each([
  ['[machine]', 'names no policy'],
  ['policy = 3', 'fleet.toml: policy'],
  ['policy = [', 'not valid TOML'],
])('stops at a fleet.toml with `%s`', async (text, reason) => {
  expect(await policyCommand(ALLOW, folderWith(text), 2)).toContain(reason);
});

it('in a shell of dstack dev, touches neither policy beside or below the fleet.toml of another', async () => {
  const { cwd, allowing } = folderWith('policy = "a.json"');
  const directory = join(cwd, 'dev');
  mkdirSync(directory);
  const verification = { roots: [], collateral: '', knownMeasurements: '', gcpPcr0: [] };
  const system = { directory, agentSocket: '', kmsUrl: '', kmsRoot: '', osImage: '', gpus: 0, verification };
  writeFileSync(join(directory, 'system.json'), JSON.stringify({ ...system, policyFile: join(cwd, 'b.json') }));
  const inShell = { cwd, env: { DSTACK_DEV_DIR: directory } };
  const below = { ...inShell, cwd: join(cwd, 'applications', 'shop') };
  mkdirSync(below.cwd, { recursive: true });
  for (const where of [inShell, below]) {
    for (const command of [ALLOW, 'list', 'history'])
      expect(await policyCommand(command, where, 2)).toMatch(/has another policy than \S+fleet.toml/);
    const { status, stderr } = spawnSync(process.execPath, [DSTACK, 'kms', 'drain'], { ...where, encoding: 'utf8' });
    expect([status, stderr]).toEqual([2, expect.stringMatching(/has another KMS than \S+fleet.toml/)]);
  }
  expect(allowing()).toEqual([]);

  writeFileSync(join(cwd, 'fleet.toml'), 'policy = "b.json"');
  expect(await policyCommand(ALLOW, inShell)).toContain('DEVELOPMENT policy');
  expect(allowing()).toEqual(['b.json']);
});

it('edits no file that a database has replaced, but an export', async () => {
  const { cwd, allowing } = folderWith('policy = "postgresql://localhost/policy"');
  writeFileSync(join(cwd, 'b.json'), JSON.stringify({ basedOn: `1:${version(2)}` }));
  expect(await policyCommand(`${ALLOW} --policy a.json`, { cwd }, 1)).toContain('is not in force there');
  await policyCommand(`${ALLOW} --policy b.json`, { cwd });
  expect(allowing()).toEqual(['b.json']);
  expect(readdirSync(cwd)).toEqual(['a.json', 'b.json', 'fleet.toml']);
});
