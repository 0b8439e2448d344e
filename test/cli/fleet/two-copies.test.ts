// One fleet, in order, whose policy service has a copy of the workstation's file.
import { copyFileSync, cpSync, globSync, readFileSync, renameSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, expect, it, vi } from 'vitest';
import { attestedPair, machineOf } from '../../../src/cli/dev/clients.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { APP, Operator } from '../../support/fleet/operator.ts';
import { startPractice } from '../../support/fleet/practice.ts';
import { policyCommand } from '../../support/policy-database.ts';
import { type ClientIdentity, TlsClient } from '../../support/tls-client.ts';

vi.setConfig({ testTimeout: 300_000 });
const practice = await startPractice();
afterAll(() => practice.close());
const operator = new Operator(practice);
const [own, served] = [join(practice.directory, 'own.json'), practice.policyFile];
const bring = (): void => copyFileSync(own, served);
const version = (number: number): string => `0${number}`.repeat(32);
const KEY = /^[0-9a-f]{64}$/;
const SETTLED = { timeout: 30_000 };

const edit = (file: string, command: string, expected = 0): Promise<string> =>
  policyCommand(`${command} --policy ${file}`, { cwd: practice.directory }, expected);

const allow = (file: string, number: number): Promise<string> =>
  edit(
    file,
    `allow --app-id ${APP.appId} --compose-hash ${version(number)} --os-image ${hex(practice.workspace.image)}`,
  );
const revoke = (file: string, number: number, expected = 0): Promise<string> =>
  edit(file, `revoke --compose-hash ${version(number)}`, expected);
const DIFFERS = /differs from the policy in force on a.*Fetch the file.*every revocation.*must read \S+own.json/s;

/** The key that this version gets from the first replica at its boot, or the refusal. */
async function keyOf(number: number): Promise<string> {
  const call = (identity: ClientIdentity, method: string, message = {}) => {
    const client = new TlsClient(operator.portOf('a'), identity);
    return client
      .call(method, message)
      .then((answer) => answer.json())
      .finally(() => client.close());
  };
  const { temp_ca_cert: cert, temp_ca_key: key } = await call(null, 'GetTempCaCert');
  const machine = machineOf(practice.workspace, { ...APP, composeHash: version(number) });
  const answer = await call(await attestedPair(machine, { cert: String(cert), key: String(key) }), 'GetKey', {
    name: 'a',
  });
  return String(answer['key'] ?? answer['error']);
}

async function deploy(number: number): Promise<string> {
  await allow(own, number);
  bring();
  await expect.poll(() => keyOf(number), SETTLED).toMatch(KEY);
  return keyOf(number);
}

/** The command must leave the file alone. */
async function refuses(command: string, reason: string | RegExp, status = 1): Promise<void> {
  const before = readFileSync(own, 'utf8');
  const text = await operator.run(command, status);
  expect(text).toMatch(reason);
  expect(readFileSync(own, 'utf8')).toBe(before);
}

it('sets a fleet up, and waits for each edit to be in force', async () => {
  copyFileSync(served, own);
  operator.edit('policy.json', 'own.json');
  practice.addReplicas('a', 'b');
  await operator.run('apply', 4);
  bring();
  await practice.deploy('a');
  expect(await operator.run('apply', 4)).toMatch(
    /register root epoch 0.*allow the KMS b.*Deploy b.*must read \S+own.json/s,
  );
  bring();
  await practice.deploy('b');
  await operator.run('apply');
});

it('ends a revocation with status 0 only when no replica gives the key, and saves it in any case', async () => {
  for (const number of [4, 5, 6]) await deploy(number);
  expect(await revoke(own, 4, 4)).toMatch(/saved, but not known to be in force:\n +a: it STILL DECIDES.*\n +b: /);
  expect(await keyOf(4)).toMatch(KEY);
  bring();
  expect(await revoke(served, 5)).toContain('in force on every replica');
  expect(await keyOf(5)).not.toMatch(KEY);

  await practice.stop('b');
  const command = `revoke --compose-hash ${version(6)} --json`;
  expect(JSON.parse(await edit(served, command, 4))).toMatchObject({
    written: true,
    inForce: false,
    unconfirmed: [{ replica: 'b' }],
  });
  expect(await keyOf(6)).not.toMatch(KEY);
  await practice.deploy('b');
  copyFileSync(served, own);
});

it('does not undo a revocation that was made at the service', async () => {
  await deploy(1);
  await deploy(7);
  await deploy(9);
  await revoke(served, 9);
  expect(await operator.run('status', 1)).toContain('differs from the policy in force');
  practice.addReplicas('c', 'e');
  await refuses('apply', DIFFERS, 4);
  await revoke(own, 9, 4);
  expect(await operator.run('apply', 4)).toMatch(/allow the KMS c.*allow the KMS e.*Deploy c.*must read/s);
  await practice.deploy('c', 'e');
  // The same after the command's edit, while the new machine waits for it.
  await revoke(served, 7);
  await refuses('apply', DIFFERS, 4);
  await revoke(own, 7, 4);
  bring();
  await operator.run('apply');
  for (const revoked of [7, 9]) expect(await keyOf(revoked)).not.toMatch(KEY);
});

it('retires nothing by a file that was edited by hand, and then both machines with one delivery', async () => {
  await allow(own, 8);
  practice.removeReplicas('c', 'e');
  await refuses('apply', 'it is not known which is newer', 4);
  bring();
  expect(await operator.run('apply', 4)).toMatch(/remove the KMS c.*remove the KMS e/);
  bring();
  await operator.run('apply');
  for (const name of ['c', 'e']) await practice.stop(name);
});

it('takes a second leak of an application for no repetition of the first', async () => {
  const command = (to: number): string => `rotate --leaked --app ${APP.appId} --to ${to}`;
  const first = await keyOf(1);
  const unmarked = readFileSync(served);
  expect(await operator.run(command(1), 4)).toMatch(DIFFERS);
  const marked = readFileSync(own);
  writeFileSync(own, unmarked);
  expect(await operator.run('status', 1)).toContain(`Next: dstack fleet ${command(1)}`);
  writeFileSync(own, marked);
  bring();
  expect(await operator.run(command(1))).toContain('Never allow an earlier version again');
  // These were revoked before the leak, so only a log shows that they have had the keys.
  for (const earlier of [7, 9])
    expect(await edit(own, `allow --app-id ${APP.appId} --compose-hash ${version(earlier)}`, 1)).toContain('leaked');
  await refuses(`${command(1)} --without a`, /did not get the whole audit log of a.*give --to 2/s);
  const second = await deploy(2);

  await refuses(command(1), 'give --to 2');
  expect(await edit(own, `leaked --app-id ${APP.appId} --to 1`, 1)).toContain('give --to 2');
  // With the version revoked, the file looks as it did after the first leak.
  await revoke(served, 2);
  copyFileSync(served, own);
  await refuses(command(1), 'give --to 2');
  await refuses(`${command(1)} --without a`, /has been served under app epoch 1.*give --to 2/s);

  await allow(own, 2);
  bring();
  await operator.run(command(2), 4);
  bring();
  await operator.run(`${command(2)} --without b`);
  const unchecked = join(practice.directory, `unchecked-leak-${APP.appId}.json`);
  expect(await operator.run('status', 1)).toContain(unchecked);
  rmSync(unchecked);
  expect(new Set([first, second, await deploy(3)]).size).toBe(3);
  for (const leaked of [1, 2]) expect(await keyOf(leaked)).not.toMatch(KEY);
});

it('goes on after a confirmed rollback, and takes no epoch from before it for a leak', async () => {
  const before = readFileSync(own, 'utf8');
  await operator.run(`rotate --app ${APP.appId} --to 3 --fresh-disk`, 4);
  bring();
  expect(await operator.run(`rotate --app ${APP.appId} --to 3 --fresh-disk`)).toContain('Seal its secrets again');
  writeFileSync(own, before);
  bring();
  expect(await operator.run('status', 1)).toContain('has lost an app epoch');
  for (const name of ['a', 'b']) await operator.administer(name, `epochs rollback --app-id ${APP.appId} --app-epoch 2`);
  await operator.run('backup');
  await refuses(`rotate --leaked --app ${APP.appId} --to 3 --without a`, /app epoch 3 has been in force.*give --to 4/);
  // A folder without the record gets it from its backups.
  const record = join(practice.directory, 'app-epochs.json');
  renameSync(record, `${record}.away`);
  await refuses(`rotate --leaked --app ${APP.appId} --to 3 --without a`, /app epoch 3 has been in force.*give --to 4/);
  const [backup = ''] = globSync(join(practice.directory, 'backups/*/backup.json')).toSorted();
  truncateSync(backup, 100);
  expect(await operator.run('status', 3)).toContain(`${backup} is damaged`);
  renameSync(dirname(backup), join(practice.directory, 'damaged'));
  renameSync(`${record}.away`, record);
});

it('goes on after the edit of its record that the manual gives for an epoch that no replica has served', async () => {
  const record = join(practice.directory, 'app-epochs.json');
  const setEpoch = (appEpoch: number): void => {
    const kept = JSON.parse(readFileSync(record, 'utf8'));
    kept.apps[APP.appId].appEpoch = appEpoch;
    writeFileSync(record, JSON.stringify(kept));
  };
  setEpoch(3);
  expect(await operator.run('status', 1)).toContain('has lost an app epoch');
  setEpoch(2);
  await operator.run('status');
});

it('saves no policy that has lost a mark, and notices a disk that has gone back', async () => {
  const marked = readFileSync(own, 'utf8');
  writeFileSync(
    own,
    JSON.stringify(JSON.parse(marked), (key, value) => (key === 'leak' ? undefined : value)),
  );
  bring();
  await expect.poll(() => keyOf(3), SETTLED).not.toMatch(KEY);
  expect(await operator.run('backup', 1)).toMatch(
    /the roots, but no policy.*has lost an app epoch or a leak record.*lacks the leak record/s,
  );
  writeFileSync(own, marked);
  bring();

  const [keys = ''] = globSync(join(practice.directory, 'disks/a/*/keys'));
  await practice.stop('a');
  cpSync(keys, `${keys}.old`, { recursive: true });
  await practice.deploy('a');
  await operator.run('backup');
  await operator.run('status');
  await practice.stop('a');
  rmSync(keys, { recursive: true });
  renameSync(`${keys}.old`, keys);
  await practice.deploy('a');
  expect(await operator.run('status', 1)).toContain('a: its audit log lacks records that were saved');
});

it('lists a machine for a lost fleet only when the operator has named the loss', async () => {
  for (const name of ['a', 'b']) await practice.wipe(name);
  practice.addReplicas('d');
  await refuses('apply', /no replica shows the policy in force.*--without/s);
  const output = await operator.run('apply --without a --without b', 4);
  expect(output).toMatch(/was not compared.*allow the KMS d.*Deploy d/s);
  expect(output.match(/Warning: no replica shows/g)).toHaveLength(1);
});
