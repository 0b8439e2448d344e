// The life of a fleet whose policy is in PostgreSQL, in order. Every command that the operator types is counted.
import { cpSync, globSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeEach, expect, it, vi } from 'vitest';
import { PostgresServer } from '../../../bench/postgres-server.ts';
import { tokenForMachine } from '../../../src/cli/fleet/machines/admin-tokens.ts';
import { readFleetFile, type ReplicaEntry } from '../../../src/cli/shared/fleet-file/fleet-file.ts';
import { editPolicy } from '../../../src/cli/policy/edit.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { readMachines } from '../../../src/cli/fleet/folder/machines.ts';
import { APP, Operator } from '../../support/fleet/operator.ts';
import { type Practice, startPractice } from '../../support/fleet/practice.ts';
import { policyCommand } from '../../support/policy-database.ts';
import { requirePostgres } from '../../support/postgres.ts';

vi.setConfig({ testTimeout: 600_000 });
const KEY = /^[0-9a-f]{64}$/;
let server: PostgresServer;
let practice: Practice;
let operator: Operator;
let commands = 0;

beforeEach(async (context) => {
  requirePostgres(context);
  commands = 0;
  server ??= await PostgresServer.start();
  practice ??= await startPractice({ url: server.url() });
  operator ??= new Operator(practice);
});
afterAll(async () => {
  await practice?.close();
  await server?.remove();
});

const at = (...names: string[]): string => join(practice.directory, ...names);
const keyAt = (name: string) => operator.key(operator.portOf(name));
const tokenHashes = () => [...new Set(readMachines(practice).map(({ tokenHash }) => tokenHash))];

function fleet(words: string, expected = 0): Promise<string> {
  commands++;
  return operator.run(words, expected);
}

function policy(words: string, expected = 0, cwd = practice.directory): Promise<string> {
  commands++;
  return policyCommand(cwd === practice.directory ? words : `${words} --policy ${server.url()}`, { cwd }, expected);
}

const allow = (hash: string, expected = 0, cwd?: string) =>
  policy(
    `allow --app-id ${APP.appId} --compose-hash ${hash} --os-image ${hex(practice.workspace.image)}`,
    expected,
    cwd,
  );

it('set-up takes five commands', async () => {
  operator.edit(/^identity\..*/m, '');
  writeFileSync(at('pins.pem'), 'the CA of the database');
  operator.edit(server.url(), `${server.url()}?sslrootcert=pins.pem`);
  practice.addReplicas('a', 'b');
  await policy('import policy.json');
  await fleet('apply', 4);
  await practice.deploy('a');
  await fleet('apply', 4);
  await practice.deploy('b');
  await fleet('apply');
  await fleet('backup');
  expect(commands).toBe(5);
  await operator.run('status');
  const [saved = ''] = globSync(at('backups/*/policy.json'));
  expect(JSON.parse(readFileSync(saved, 'utf8'))).toMatchObject({ kms: { mrAggregated: { length: 2 } } });
});

it('the check of "Move from a file" fails while the old service answers', async () => {
  const probe = `--measurement ${'f'.repeat(64)}`;
  await policy('export --output old-master.json');
  await practice.servePolicy(at('old-master.json'));
  await policy(`allow-kms ${probe}`);
  expect(await operator.run('status', 1)).toContain('is not the policy in force');
  await practice.servePolicy(server.url());
  expect(await operator.run('status', 1)).toContain('which this folder does not know');
  await operator.run(`status --without ${'f'.repeat(64)}`);
  await policy(`revoke-kms ${probe}`);
});

it('a revocation takes one', async () => {
  const inOldMaster = `allow-kms --measurement ${'ee'.repeat(32)} --policy ${at('policy.json')}`;
  expect(await policyCommand(inOldMaster, {}, 1)).toContain('names a database');
  await allow(APP.composeHash);
  expect([await keyAt('a'), await keyAt('b')]).toEqual([expect.stringMatching(KEY), await keyAt('a')]);
  await policy(`revoke --compose-hash ${APP.composeHash}`);
  for (const name of ['a', 'b']) expect(await keyAt(name)).not.toMatch(KEY);
  await allow(APP.composeHash);
});

it('a rotation takes at most four', async () => {
  const key = await keyAt('a');
  await fleet('rotate', 4);
  await fleet('rotate --activate');
  await fleet('status');
  expect(commands).toBeLessThanOrEqual(4);
  expect(await keyAt('b')).toBe(key);
});

it("a colleague's status asks for a backup, with a backup from before the activation or from before that root", async () => {
  const later = globSync(at('backups/*')).toSorted().slice(-2);
  const aside = (folder: string): string => folder.replace('backups/', 'aside-');
  for (const folder of later.toReversed()) {
    renameSync(folder, aside(folder));
    expect(await operator.run('status', 1)).toMatch(/PROBLEM: .*this folder's last backup.*Next: dstack fleet backup/s);
  }
  for (const folder of later) renameSync(aside(folder), folder);
});

it('two holders bring a lost workstation back, and no replica is replaced', async () => {
  const [backup = ''] = globSync(at('backups/*')).toSorted().slice(-1);
  const token = readFileSync(at('secrets/admin-0.token'), 'utf8').trim();
  for (const file of globSync(join(backup, '*'))) expect(readFileSync(file, 'utf8'), file).not.toContain(token);
  mkdirSync(at('safe'));
  renameSync(backup, at('safe/backup'));
  const machines = readMachines(practice);
  for (const name of ['fleet.toml', 'machines', 'roots', 'secrets', 'backups', 'audit', 'kms-ca.pem', 'pins.pem'])
    rmSync(at(name), { recursive: true });

  expect(await fleet('recover safe/backup --identity holders/alice.key', 4)).toContain('Wrote alice.share');
  await fleet('recover safe/backup --share alice.share --share alice.share', 4);
  expect(globSync(at('{secrets,fleet.toml}'))).toEqual([]);
  await fleet('recover safe/backup --share alice.share --identity holders/bob.key');
  expect(readMachines(practice)).toEqual(machines);
  expect(readFileSync(at('pins.pem'), 'utf8')).toBe('the CA of the database');
  await fleet('backup');
  await fleet('status');
  await fleet('apply');
});

it('an upgrade takes four, and can replace the admin token', async () => {
  const [key, [oldToken]] = [await keyAt('a'), tokenHashes()];
  for (const name of ['machines', 'secrets', 'backups']) cpSync(at(name), at('safe/old', name), { recursive: true });
  operator.edit('[machine]', '[machine]\ntoken_generation = 2');
  practice.addReplicas('c', 'd');
  await fleet('apply', 4);
  await practice.deploy('c', 'd');
  await fleet('apply', 4);
  renameSync(at('secrets/admin-0_2.token'), at('safe/token'));
  const withoutToken = await operator.run('status', 1);
  expect(withoutToken).toContain('If a colleague has added c, ask them');
  expect(withoutToken).not.toContain('fleet recover');
  renameSync(at('safe/token'), at('secrets/admin-0_2.token'));
  practice.removeReplicas('a', 'b');
  await fleet('apply');
  await fleet('backup');
  expect(commands).toBe(4);
  await Promise.all(['a', 'b'].map((name) => practice.stop(name)));
  expect(await keyAt('d')).toBe(key);
  expect(tokenHashes()).toEqual([expect.not.stringContaining(String(oldToken))]);
  await expect(operator.administer('c', 'status')).rejects.toThrow(/token/i);
  expect(await operator.run('status')).toContain('No problem was found');
});

it('an old copy of the folder gives no new machine the replaced token, whatever its policy says', async () => {
  const old = readFleetFile(at('fleet.toml'));
  const copy = { ...old, directory: at('safe/old'), policy: null };
  const { isNew } = await tokenForMachine(
    { fleet: copy, without: [] },
    { ...old.replicas[0], shape: {} } as ReplicaEntry,
    0,
  );
  expect(isNew).toBe(true);
});

it('no root is activated while the policy allows a KMS that the folder does not know', async () => {
  const other = 'ee'.repeat(32);
  await policy(`allow-kms --measurement ${other}`);
  await fleet('rotate', 4);
  const refusal = await fleet('rotate --activate', 1);
  expect(refusal).toContain(`--without ${other}`);
  expect(refusal).toContain(`--measurement ${other} --policy '${server.url()}?`);
  await fleet(`rotate --activate --without ${other}`);
  await policy(`revoke-kms --measurement ${other}`);
});

it('a move before the activation holds, in any copy of the folder', async () => {
  await fleet('rotate', 4);
  const moved = '11'.repeat(20);
  await policy(`allow --app-id ${moved} --compose-hash ${'11'.repeat(32)}`);
  await fleet('rotate', 4);
  expect(await policy('list')).toContain(`apps.${moved}.rootEpoch`);
  await policy(`move --app-id ${moved} --fresh-disk`);
  // This one has called without a pin.
  await policy(`stay --app-id ${APP.appId} --root-epoch 2 --fresh-disk`);
  await policy(`move --app-id ${APP.appId} --fresh-disk`);
  rmSync(at('app-epochs.json'));
  const key = await keyAt('c');
  await fleet('rotate --activate');
  expect(await policy('list')).not.toMatch(/apps\.\w+\.rootEpoch/);
  expect(await keyAt('c')).not.toBe(key);
});

it("a colleague without the retired machines' logs blocks a revoked version after a leak", async () => {
  const [appId, revoked] = ['11'.repeat(20), '11'.repeat(32)];
  await policy(`revoke --compose-hash ${revoked}`);
  for (const name of ['a', 'b']) rmSync(at('audit', name), { recursive: true });
  expect(await fleet(`rotate --leaked --app ${appId} --to 1`)).not.toContain('might not be blocked');
  expect(await policy(`allow --app-id ${appId} --compose-hash ${revoked}`, 1)).toContain('leaked');
  await fleet('status');

  // A leak record of dstack-node 0.6 may lack that version.
  const setVersions = (blocked: string[], allowed: string[]) =>
    editPolicy(server.url(), (edited) => {
      edited.set(['apps', appId, 'leak', 'composeHashes'], blocked);
      edited.set(['apps', appId, 'composeHashes'], allowed);
    });
  await setVersions([], [revoked]);
  rmSync(at('app-epochs.json'));
  expect(await fleet('status --json', 1)).toContain('VERSION_FROM_BEFORE_LEAK');
  await fleet(`rotate --leaked --app ${appId} --to 2`);
  await fleet('status');
});

it('a leak of the root takes six, and neither a token nor a version of before returns', async () => {
  const neverServed = 'cd'.repeat(32);
  await editPolicy(server.url(), (edited) => edited.add(['apps', APP.appId, 'composeHashes'], neverServed));
  await editPolicy(server.url(), (edited) => void edited.remove(['apps', APP.appId, 'composeHashes'], neverServed));
  const [leaked, oldFile] = [tokenHashes(), readFileSync(practice.fleetFile, 'utf8')];
  cpSync(at('secrets'), at('safe/secrets'), { recursive: true });
  expect(await operator.run('rotate --leaked', 4)).toContain("the key of the policy service's CA");
  practice.removeReplicas('c', 'd');
  practice.addReplicas('e', 'f');
  await fleet('rotate --leaked', 4);
  await practice.deploy('e', 'f');
  await fleet('rotate --leaked', 4);
  await fleet('rotate --leaked --activate', 4);
  await allow('ab'.repeat(32));
  await fleet('rotate --leaked --revoke');
  await fleet('status');
  expect(commands).toBe(6);
  expect(await allow(APP.composeHash, 1, at('safe'))).toContain('leak');
  expect(await allow(neverServed, 1, at('safe'))).toContain('leak');
  expect(await keyAt('e')).not.toMatch(KEY);

  // The old tokens come back from a copy, and so does the old number in the file.
  cpSync(at('safe/secrets'), at('secrets'), { recursive: true });
  expect(oldFile).toContain('token_generation = 2');
  writeFileSync(practice.fleetFile, readFileSync(practice.fleetFile, 'utf8').replace('token_generation = 2\n', ''));
  practice.addReplicas('g');
  await fleet('apply', 4);
  const retired = globSync(at('retired/*/machine.json')).map((file) => readFileSync(file, 'utf8'));
  for (const hash of tokenHashes()) expect([...leaked, ...retired].join()).not.toContain(hash);
});
