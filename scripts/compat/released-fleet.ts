// A fleet of the last release is upgraded as docs/upgrading.md says. Its old machines, its first policy service and its
// guest run that release's programs.
import assert from 'node:assert/strict';
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import type { TestContext } from 'node:test';
import { type Checkout, curl, readJson, type Releases, type Untyped } from './checkout.ts';
import { withServer } from './policy-database.ts';
import { hashOf, POLICY_ADDRESS, PracticeFleet, replicaTable, urlOf, withFleetPorts } from './practice-fleet.ts';
import { fetchIdentity } from './services.ts';
import { writeClients } from './write-fleet-folders.ts';

const FOLDER = 'upgraded';
const FILE = `${FOLDER}/fleet.toml`;
const SOCKET = `${FOLDER}/agent/dstack.sock`;
const CLIENT = 'staying-1';

export async function tryFleetUpgrade(t: TestContext, { release, today }: Releases): Promise<void> {
  const fleet = new PracticeFleet(FOLDER, today);
  const { key, guestKey } = await makeFleet(release);
  const [oldHost, newHost] = await Promise.all([hostOf(release), hostOf(today)]);
  const keepsKeys = async (letters: string): Promise<void> => {
    for (const letter of letters) assert.deepEqual(await fleet.keyOf(letter, CLIENT), key, `kms-${letter}`);
  };

  const beforeTheService = (): Promise<void> =>
    t.test('the new commands back it up, and change no machine', async () => {
      await boot(today, oldHost, 'ab');
      const machines = fleet.machines();
      await fleet.run('backup');
      const backup = await today.call('lastBackup', await today.call('readFleetFile', FILE));
      const root = readJson(`${FOLDER}/roots/0.json`).k256_pubkey;
      await today.dstack(`kms verify-backup ${backup} --expected-root ${root} --identity ${FOLDER}/holders/bob.key`);
      await fleet.run('apply');
      await fleet.run('status');
      assert.deepEqual(fleet.machines(), machines);
      await keepsKeys('ab');
    });

  const replace = async (): Promise<void> => {
    await t.test('the new policy service answers the old replicas', () => keepsKeys('ab'));
    await t.test('new replicas join the old ones, and all give the same keys', async () => {
      writeFileSync(FILE, readFileSync(FILE, 'utf8').replace('1'.repeat(64), '2'.repeat(64)));
      appendFileSync(FILE, replicaTable('c') + replicaTable('d'));
      assert.match(await fleet.run('apply', 4), /Deploy kms-c/);
      await boot(today, newHost, 'cd');
      await fleet.run('apply', [0, 4]);
      await keepsKeys('abcd');
    });
    await t.test('the old replicas are retired', async () => {
      writeFileSync(FILE, readFileSync(FILE, 'utf8').replace(replicaTable('a') + replicaTable('b'), ''));
      await fleet.run('apply');
      await oldHost.close();
      await fleet.run('backup');
      await fleet.run('status');
      await keepsKeys('cd');
    });
    await t.test('an old agent gets its keys and its identity from a new replica', async () => {
      const config = `${FOLDER}/agent/sys-config.json`;
      writeFileSync(config, JSON.stringify({ ...readJson(config), kms_urls: [urlOf('c')] }));
      const hasKeys = (): Promise<boolean> => keyOfGuest().then(Boolean, () => false);
      await release.serving(`agent --config ${FOLDER}/dstack.toml`, hasKeys, async () => {
        assert.equal(await keyOfGuest(), guestKey);
        await fetchIdentity(release, SOCKET);
      });
      const guest = readJson(`${FOLDER}/system.json`).appId.slice(0, 8);
      assert.match(await fleet.administer('c', 'audit tail'), new RegExp(`GetAppKey +app ${guest}`));
    });
  };
  await withFleetPorts(async () => {
    await withPolicyService(release, `${FOLDER}/policy.json`, beforeTheService);
    await withPolicyService(today, `${FOLDER}/policy.json`, replace);
  }).finally(() => Promise.all([oldHost.close(), newHost.close()]));
}

/** The same fleet, which the release has moved to PostgreSQL. Its machines, database and policy service stay as they are. */
export async function tryFleetWithDatabase({ release, today }: Releases): Promise<void> {
  const fleet = new PracticeFleet(FOLDER, today);
  const { key } = await makeFleet(release);
  const host = await hostOf(release);
  const takeOver = async (editor: string): Promise<void> => {
    await boot(today, host, 'ab');
    await new PracticeFleet(FOLDER, release).run('backup');
    const machines = fleet.machines();
    await fleet.run('backup');
    await fleet.run('apply');
    assert.deepEqual(fleet.machines(), machines);
    for (const letter of 'ab') assert.deepEqual(await fleet.keyOf(letter, CLIENT), key);
    await today.dstack(`policy revoke --compose-hash ${hashOf(CLIENT)} --policy ${editor}`);
    for (const letter of 'ab') assert.ok('code' in (await fleet.keyOf(letter, CLIENT)));
  };
  await withServer(release, async (server) => {
    await release.dstack(`policy import ${FOLDER}/policy.json --policy ${server.url('policy_owner')}`);
    writeFileSync(FILE, readFileSync(FILE, 'utf8').replace(/^policy = .*/m, `policy = "${server.url('operator')}"`));
    await withFleetPorts(() =>
      withPolicyService(release, server.url('policy_service'), () => takeOver(server.url('operator'))),
    );
  }).finally(() => host.close());
}

const hostOf = async (checkout: Checkout): Promise<Untyped> =>
  new (await checkout.load('PracticeHost'))(resolve(FOLDER));

async function boot(today: Checkout, host: Untyped, letters: string): Promise<void> {
  for (const machine of await today.call('readMachines', { directory: resolve(FOLDER) }))
    if (letters.includes(machine.name.at(-1))) await host.boot(machine);
}

const keyOfGuest = async (): Promise<string> =>
  JSON.parse(await curl(`-f --unix-socket ${SOCKET} http://localhost/GetKey?path=a`)).key;

function withPolicyService(checkout: Checkout, policy: string, work: () => Promise<void>): Promise<void> {
  const command = `policy serve --policy ${policy} --listen ${POLICY_ADDRESS}`;
  return checkout.serving(command, (output) => output.includes(POLICY_ADDRESS), work);
}

/** The release makes a fleet with the replicas kms-a and kms-b, and gives out its first keys. */
async function makeFleet(release: Checkout): Promise<{ key: object; guestKey: string }> {
  const fleet = new PracticeFleet(FOLDER, release);
  const made = { key: {}, guestKey: '' };
  await fleet.running(release, async () => {
    made.guestKey = await keyOfGuest();
    await fleet.allow('staying', 1);
    await fleet.run('apply');
    await writeClients(release, FOLDER);
    made.key = await fleet.keyOf('a', CLIENT);
    assert.ok('key' in made.key, JSON.stringify(made.key));
  });
  return made;
}
