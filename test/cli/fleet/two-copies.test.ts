// One fleet, in order, whose policy service has a copy of the workstation's file.
import {
  copyFileSync,
  cpSync,
  existsSync,
  globSync,
  readFileSync,
  renameSync,
  rmSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, expect, it, vi } from 'vitest';
import { attestedPair, machineOf } from '../../../src/cli/dev/clients.js';
import { hex } from '../../../src/lib/encoding/hex.js';
import { dstack } from '../../support/bin/run-dstack.js';
import { APP, Operator } from '../../support/fleet/operator.js';
import { startPractice } from '../../support/fleet/practice.js';
import { type ClientIdentity, TlsClient } from '../../support/tls-client.js';

vi.setConfig({ testTimeout: 300_000 });
const practice = await startPractice();
afterAll(() => practice.close());
const operator = new Operator(practice);
const [master, served] = [join(practice.directory, 'master.json'), practice.policyFile];
const bring = (): void => copyFileSync(master, served);
const version = (number: number): string => `0${number}`.repeat(32);
const KEY = /^[0-9a-f]{64}$/;
const SETTLED = { timeout: 30_000 };

async function edit(file: string, command: string, expected = 0): Promise<string> {
  const { status, stdout, stderr } = await dstack(['policy', ...command.split(' '), '--policy', file]);
  expect(status, stdout + stderr).toBe(expected);
  return stdout + stderr;
}

const allow = (file: string, number: number): Promise<string> =>
  edit(
    file,
    `allow --app-id ${APP.appId} --compose-hash ${version(number)} --os-image ${hex(practice.workspace.image)}`,
  );
const revoke = (file: string, number: number): Promise<string> =>
  edit(file, `revoke --compose-hash ${version(number)}`);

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
  await allow(master, number);
  bring();
  await expect.poll(() => keyOf(number), SETTLED).toMatch(KEY);
  return keyOf(number);
}

/** The command must leave the file alone, and not ask for it at the service as it is. */
async function refuses(command: string, reason: string | RegExp): Promise<void> {
  const before = readFileSync(master, 'utf8');
  const text = await operator.run(command, 1);
  expect(text).toMatch(reason);
  expect(text).not.toContain('Bring');
  expect(readFileSync(master, 'utf8')).toBe(before);
}

it('sets a fleet up, and goes on from its own edits that are not in force yet', async () => {
  copyFileSync(served, master);
  operator.edit('policy.json', 'master.json');
  practice.addReplicas('a', 'b');
  await operator.run('apply', 4);
  bring();
  await practice.deploy('a');
  expect(await operator.run('apply', 4)).toMatch(/register root epoch 0.*allow the KMS b/s);
  bring();
  await practice.deploy('b');
  await operator.run('apply');
  expect(existsSync(join(practice.directory, 'pending-edits.json'))).toBe(false);
});

it('does not undo a revocation that was made at the service', async () => {
  await deploy(1);
  await deploy(7);
  await deploy(9);
  await revoke(served, 9);
  expect(await operator.run('status', 1)).toContain('differs from the policy in force');
  practice.addReplicas('c', 'e');
  await refuses('apply', /differs from the policy in force on a, b.*Fetch the file.*every revocation/s);
  await revoke(master, 9);
  expect(await operator.run('apply', 4)).toMatch(/Deploy c.*send-policy/s);
  await practice.deploy('c', 'e');
  // The same after the command's edit, while the new machine waits for it.
  await revoke(served, 7);
  await expect.poll(() => keyOf(7), SETTLED).not.toMatch(KEY);
  await refuses('apply', /differs from the policy in force on a, b.*Fetch the file.*every revocation/s);
  await revoke(master, 7);
  bring();
  await operator.run('apply');
  for (const revoked of [7, 9]) expect(await keyOf(revoked)).not.toMatch(KEY);
});

it('retires nothing by a file that was edited by hand, and then two machines with one delivery', async () => {
  await allow(master, 8);
  practice.removeReplicas('c', 'e');
  await refuses('apply', 'it is not known which is newer');
  bring();
  expect(await operator.run('apply', 4)).toMatch(/Bring.*remove the KMS c.*remove the KMS e/s);
  // The pending edit explains no other difference.
  await revoke(served, 8);
  await expect.poll(() => keyOf(8), SETTLED).not.toMatch(KEY);
  await refuses('apply', 'differs from the policy in force');
  await revoke(master, 8);
  bring();
  await operator.run('apply');
  for (const name of ['c', 'e']) await practice.stop(name);
});

it('takes a second leak of an application for no repetition of the first', async () => {
  const command = (to: number): string => `rotate --leaked --app ${APP.appId} --to ${to}`;
  const first = await keyOf(1);
  const unmarked = readFileSync(served);
  expect(await operator.run(command(1), 4)).toContain('Bring');
  const marked = readFileSync(master);
  writeFileSync(master, unmarked);
  expect(await operator.run('status', 1)).toContain(`Next: dstack fleet ${command(1)}`);
  writeFileSync(master, marked);
  bring();
  expect(await operator.run(command(1))).toContain('Never allow an earlier version again');
  // These were revoked before the leak, so only a log shows that they have had the keys.
  for (const earlier of [7, 9])
    expect(await edit(master, `allow --app-id ${APP.appId} --compose-hash ${version(earlier)}`, 1)).toContain('leaked');
  await refuses(`${command(1)} --without a`, /did not get the whole audit log of a.*give --to 2/s);
  const second = await deploy(2);

  await refuses(command(1), 'give --to 2');
  expect(await edit(master, `leaked --app-id ${APP.appId} --to 1`, 1)).toContain('give --to 2');
  // With the version revoked, the file looks as it did after the first leak.
  await revoke(master, 2);
  bring();
  await refuses(command(1), 'give --to 2');
  await refuses(`${command(1)} --without a`, /has been served under app epoch 1.*give --to 2/s);

  await allow(master, 2);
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
  const before = readFileSync(master, 'utf8');
  await operator.run(`rotate --app ${APP.appId} --to 3`, 4);
  bring();
  expect(await operator.run(`rotate --app ${APP.appId} --to 3`)).toContain('seal its secrets again');
  writeFileSync(master, before);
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
  const marked = readFileSync(master, 'utf8');
  writeFileSync(
    master,
    JSON.stringify(JSON.parse(marked), (key, value) => (key === 'leak' ? undefined : value)),
  );
  bring();
  await expect.poll(() => keyOf(3), SETTLED).not.toMatch(KEY);
  expect(await operator.run('backup', 1)).toMatch(
    /the roots, but no policy.*has lost an app epoch or a leak record.*lacks the leak record/s,
  );
  writeFileSync(master, marked);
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
