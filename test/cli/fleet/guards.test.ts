// One fleet, in order, on which things go wrong.
import { existsSync, globSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { afterAll, expect, it, onTestFinished, vi } from 'vitest';
import { applyFleet, backupFleet, rotateFleet } from '../../../src/cli/fleet/commands.ts';
import { APP, Operator } from '../../support/fleet/operator.ts';
import { startPractice } from '../../support/fleet/practice.ts';
import { lockIfPossible } from '../../../src/kms/store/open-key-store.ts';

vi.setConfig({ testTimeout: 300_000 });
const practice = await startPractice();
afterAll(() => practice.close());
const operator = new Operator(practice);
const path = (name: string): string => join(practice.directory, name);

function editForThisTest(from: string | RegExp, to: string): void {
  const text = readFileSync(practice.fleetFile);
  onTestFinished(() => writeFileSync(practice.fleetFile, text));
  operator.edit(from, to);
}

it('trusts no root of a machine with another measurement, and resumes after its restart', async () => {
  practice.addReplicas('a', 'b', 'c');
  await operator.run('apply', 4);
  await practice.deploy('a');
  const body = JSON.stringify({ domain: 'localhost' });
  await fetch(`http://localhost:${operator.portOf('a')}/prpc/Onboard.Bootstrap?json`, { method: 'POST', body });
  const [measurement] = operator.policy.kms.mrAggregated;
  const files = [path('machines/a/machine.json'), practice.policyFile];
  const swap = (from: string, to: string) =>
    files.map((file) => writeFileSync(file, readFileSync(file, 'utf8').replace(from, to)));
  swap(measurement, 'ab'.repeat(32));
  expect(await operator.run('apply', 1)).toMatch(/Verifying the evidence.*\ndstack:.*\nShut a down/);
  expect(operator.policy.rootEpochs).toBeUndefined();
  swap('ab'.repeat(32), measurement);
  await practice.stop('a');
  await practice.deploy('a');
  await operator.run('apply', 4);
  await practice.deploy('b', 'c');
  await operator.run('apply');
  await operator.allowApp();
});

it('makes no second root when its own files are lost', async () => {
  for (const name of ['roots', 'machines']) {
    renameSync(path(name), path(`${name}.lost`));
    onTestFinished(() => renameSync(path(`${name}.lost`), path(name)));
    expect(await operator.run('apply', 1)).toContain('no second root');
  }
});

it('does not undo the revocation of a replica', async () => {
  const [measurement] = operator.policy.kms.mrAggregated;
  await operator.editPolicy(`revoke-kms --measurement ${measurement}`);
  expect(await operator.run('apply', 1)).toContain('no longer allows a');
  expect(operator.policy.kms.mrAggregated).not.toContain(measurement);
  await operator.editPolicy(`allow-kms --measurement ${measurement}`);
});

it('reports no success when every replica is left out', async () => {
  for (const command of ['status', 'apply'])
    expect(await operator.run(`${command} --without a --without b --without c`, 1)).toContain('no replica was checked');
});

it("demands a new root after a leak of the gateway's keys", async () => {
  writeFileSync(path('copy.json'), JSON.stringify({ ...operator.policy, gatewayAppId: `0x${APP.appId}` }));
  editForThisTest('policy.json', 'copy.json');
  expect(await operator.run(`rotate --leaked --app ${APP.appId} --to 1`, 1)).toContain('this is the gateway');
});

it('lets one of two commands run at a time', async () => {
  await operator.runTwice('apply');
  await operator.runTwice('backup');
  await operator.runTwice('rotate', 4);
  expect(operator.policy.rootEpochs).toHaveLength(2);
  const lock = await lockIfPossible({ path: path('.fleet.lock'), pollIntervalMs: 10, deadlineMs: 100 });
  onTestFinished(() => lock.release());
  for (const command of [applyFleet, backupFleet, rotateFleet])
    await expect(command({ file: practice.fleetFile, without: [] }, () => undefined)).rejects.toThrow(
      'another command',
    );
});

it('backs up for nobody but the holders of the file', async () => {
  editForThisTest(/age1\w+/, await identityToRecipient(await generateX25519Identity()));
  expect(await operator.run('backup', 1)).toContain('and the holders of');
  expect(await operator.run('apply', 4)).toContain('a machine cannot change');
});

it('raises no app epoch while a revocation has not reached the replicas', async () => {
  writeFileSync(path('copy.json'), readFileSync(practice.policyFile, 'utf8').replace(APP.composeHash, 'ab'.repeat(32)));
  editForThisTest('policy.json', 'copy.json');
  expect(await operator.run(`rotate --app ${APP.appId} --to 1`, 4)).toContain('differs from the policy in force on a');
  expect(readFileSync(path('copy.json'), 'utf8')).not.toContain('currentAppEpoch');
});

it('rotates nothing under a policy service whose policy it cannot read', async () => {
  editForThisTest(/^policy = .*/m, '');
  for (const options of ['--activate', '--leaked', `--app ${APP.appId} --to 1`])
    expect(await operator.run(`rotate ${options}`, 1)).toContain('rotation-by-hand.md');
  await operator.run('apply');
});

it('finishes an activation that was made by hand', async () => {
  await operator.editPolicy('activate-root --root-epoch 1 --fresh-disk');
  await operator.runTwice('rotate --activate');
});

it('reports no success with a replica down, unless it is left out by name', async () => {
  const key = await operator.key(operator.portOf('c'));
  await practice.stop('c');
  const before = operator.policy;
  const outcomes = { status: 1, apply: 4, backup: 3, rotate: 3, [`rotate --app ${APP.appId} --to 1`]: 3 };
  for (const [command, status] of Object.entries(outcomes))
    expect(await operator.run(command, status)).toMatch(/\sc[: ]/);
  expect(operator.policy).toEqual(before);
  await operator.run('rotate --without c', 4);
  await operator.run('rotate --activate --without c');
  await practice.deploy('c');
  expect(await operator.run('status', 1)).toContain('c: it lacks root epoch 2');
  await operator.run('apply');
  expect(await operator.key(operator.portOf('c'))).toBe(key);
});

it('marks the leak of an application once, however often it runs', async () => {
  expect(await operator.run(`rotate --leaked --app ${APP.appId}`, 2)).toContain('--to 1');
  for (let round = 0; round < 2; round++) await operator.runTwice(`rotate --leaked --app ${APP.appId} --to 1`);
  expect(operator.policy.apps[APP.appId]).toMatchObject({ currentAppEpoch: 1, leak: { appEpoch: 0 } });
  expect(await operator.key(operator.portOf('b'))).toContain('leaked');
  await operator.editPolicy(`app-epoch --app-id ${APP.appId} --to 2 --fresh-disk`);
  expect(await operator.run('status', 1)).toContain('would make the keys of an earlier epoch current again');
});

it('after a leak without one replica, speaks only of the others, and its advice ends the doubt', async () => {
  const leak = `rotate --leaked --app ${APP.appId}`;
  const output = await operator.run(`${leak} --to 3 --without c`);
  expect(output).toMatch(/only c has served.*with the next number.*Every checked replica has/s);
  expect(await operator.run('status', 1)).toContain('unchecked-leak');
  expect(await operator.run(`${leak} --to 4`)).toContain('Every replica has');
  await operator.run('status');
});

it('retires nothing before two others have the keys and its log is saved', async () => {
  practice.removeReplicas('b', 'c');
  expect(await operator.run('apply', 1)).toContain('two other replicas');
  practice.addReplicas('b');
  await practice.wipe('c');
  expect(await operator.run('apply', 4)).toContain('--without c');
  expect(operator.policy.kms.mrAggregated).toHaveLength(3);
  await operator.run('apply --without c');
  expect(operator.policy.kms.mrAggregated).toHaveLength(2);
});

it('notices an old policy that lists a retired machine, and an old folder that would list one', async () => {
  const { measurement } = JSON.parse(readFileSync(path('retired/c/machine.json'), 'utf8'));
  await operator.editPolicy(`allow-kms --measurement ${measurement}`);
  for (const command of ['status', 'backup'])
    expect(await operator.run(command, 1)).toContain('allows the retired KMS c');
  const backup = String(globSync(path('backups/*')).toSorted().at(-1));
  expect(readdirSync(backup)).toEqual(['backup.json', 'fleet.toml', 'workstation.json']);
  await operator.editPolicy(`revoke-kms --measurement ${measurement}`);
  rmSync(path('roots/2.json'));
  expect(await operator.run('apply', 1)).toContain('use the newest copy of this folder');
});

it('adopts a rotated fleet by its CA certificate, and replaces its root with one old machine down', async () => {
  // The line end of the file stays in the variable.
  operator.env = { DSTACK_KMS_ADMIN_TOKEN: readFileSync(path('secrets/admin-0.token'), 'utf8') };
  const [portA, portB] = [operator.portOf('a'), operator.portOf('b')];
  for (const name of ['roots', 'secrets', 'audit']) rmSync(path(name), { recursive: true });
  renameSync(path('machines'), path('by-hand'));
  operator.edit('[machine]', 'root_ca = "kms-ca.pem"\n[machine]');
  operator.edit(/^admin = .*/gm, '$&\nadopted = true');
  // The url of b is mistyped, and leads to a. No record of it may remain, whose retirement would revoke a.
  const [correct, policy] = [readFileSync(path('fleet.toml')), operator.policy];
  operator.edit(`localhost:${portB}"`, `127.0.0.1:${portA}"`);
  expect(await operator.run('apply', 1)).toContain('b is not adopted');
  expect(existsSync(path('machines/b'))).toBe(false);
  writeFileSync(path('fleet.toml'), correct);
  await operator.runKilled('apply');
  // Nor is an entry whose url changes later to be replaced, which would retire the KMS at the earlier url.
  operator.edit(`localhost:${portB}"`, `127.0.0.1:${portB}"`);
  const afterChange = await operator.run('apply', 4);
  expect(afterChange).toContain(`Delete ${path('machines/b')}`);
  expect(afterChange).not.toContain('Add new replicas');
  writeFileSync(path('fleet.toml'), correct);
  expect(operator.policy).toEqual(policy);
  await operator.run('backup');
  expect(await operator.run('rotate --leaked', 4)).toMatch(/Replace every \[\[replica]][^]*`adopted = true`/);

  await practice.stop('a');
  operator.edit(/\n\[\[replica[^]*/, '');
  practice.addReplicas('d', 'e');
  expect(await operator.runTwice('rotate --leaked', 4)).toContain("If a holder's key may have leaked");
  // An old entry comes back. Only that one must go: replacing the new ones as well would give up their work.
  const onlyNew = readFileSync(path('fleet.toml'), 'utf8');
  const oldEntry = /\n\[\[replica]][^[]*/.exec(correct.toString())?.[0] ?? '';
  writeFileSync(path('fleet.toml'), onlyNew + oldEntry);
  expect(await operator.run('rotate --leaked --activate', 4)).toMatch(/before the leak: a\.\s+Remove each such/);
  writeFileSync(path('fleet.toml'), onlyNew);
  await practice.deploy('d');
  expect(await operator.run('rotate --leaked --activate', 4)).toContain('Deploy e');
  await practice.deploy('e');
  expect(await operator.run('rotate --leaked --without d --without e', 1)).toContain('no replica is left');
  operator.edit('"alice"', '"carol"');
  expect(await operator.run('rotate --leaked --activate', 4)).toContain('written: settings.core.backup.holders');
  operator.edit('"carol"', '"alice"');

  // The only machine with the new root loses its disk.
  await operator.start('rotate --leaked --activate', (line) => line.includes('window of d'));
  for (const name of ['d', 'e']) await practice.wipe(name);
  await practice.deploy('d', 'e');
  expect(await operator.run('rotate --leaked --activate', 4)).toContain('leak-policy.json');
  renameSync(path('leak-policy.json'), practice.policyFile);
  rmSync(path('roots/3.pem'));
  expect(await operator.runTwice('rotate --leaked --activate')).toMatch(
    /Give owners the new pin[^]*Retiring a.*log is not saved/,
  );
  expect(operator.policy.currentRootEpoch).toBe(3);
});
