// A fleet of the last release is upgraded by the steps under "Fleets" in CHANGELOG.md. Its old machines, its first policy
// service and its guest run that release's programs.
import assert from 'node:assert/strict';
import { appendFileSync, existsSync, globSync, readFileSync, writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import type { TestContext } from 'node:test';
import { type Checkout, curl, readJson, type Releases, type Untyped } from './checkout.ts';
import { withServer } from './policy-database.ts';
import { APPS, hashOf, POLICY_ADDRESS, PracticeFleet, replicaTable, urlOf, withFleetPorts } from './practice-fleet.ts';
import { fetchIdentity } from './services.ts';

const FOLDER = 'upgraded';
const FILE = `${FOLDER}/fleet.toml`;
const SOCKET = `${FOLDER}/agent/dstack.sock`;
const PROJECT = '123456789012';
const COMMENT = '# Reviewed by the security team.';
/** The entries of both name no platform. */
const CLIENTS = { 'staying-1': 'tdx', 'marked-1': 'gcp-tdx' } as const;

export async function tryFleetUpgrade(t: TestContext, { release, today }: Releases): Promise<void> {
  const fleet = new PracticeFleet(FOLDER, today);
  const keysAt = (letter: string): Promise<object[]> =>
    Promise.all(Object.keys(CLIENTS).map((client) => fleet.keyOf(letter, client)));
  const { keys, guestKey } = await makeFleet(release, keysAt);
  const guest = readJson(`${FOLDER}/system.json`).appId;
  const [oldHost, newHost] = await Promise.all([hostOf(release), hostOf(today)]);
  const boot = async (host: Untyped, letters: string): Promise<void> => {
    for (const machine of await today.call('readMachines', { directory: resolve(FOLDER) }))
      if (letters.includes(machine.name.at(-1))) await host.boot(machine);
  };
  const keepsKeys = async (letters: string): Promise<void> => {
    for (const letter of letters) assert.deepEqual(await keysAt(letter), keys, `kms-${letter}`);
  };
  const codesOf = async (words: string, status: number): Promise<string[]> =>
    JSON.parse(await fleet.run(`${words} --json`, status)).findings.map(({ code }: Untyped) => code);

  const beforeTheService = (): Promise<void> =>
    t.test('the new commands back it up, migrate fleet.toml, and change no machine', async () => {
      await boot(oldHost, 'cd');
      const machines = fleet.machines();
      assert.match(await fleet.run('backup'), /Removed version[^]*Removed settings\.core\.accept/);
      assert.ok(readFileSync(FILE, 'utf8').includes(COMMENT));
      assert.doesNotMatch(readFileSync(FILE, 'utf8'), /^(version|accept|gcp_tdx_key_release) /m);
      const backup = await today.call('lastBackup', await today.call('readFleetFile', FILE));
      const root = readJson(`${FOLDER}/roots/0.json`).k256_pubkey;
      await today.dstack(`kms verify-backup ${backup} --expected-root ${root} --identity ${FOLDER}/holders/bob.key`);
      const codes = await codesOf('status', 1);
      assert.deepEqual(
        codes.filter((code) => code !== 'NOTE'),
        ['OUTDATED', 'OUTDATED'],
      );
      assert.deepEqual(await codesOf('apply', 4), ['OUTDATED', 'OUTDATED']);
      assert.deepEqual(fleet.machines(), machines);
      await keepsKeys('cd');
    });

  const replace = async (): Promise<void> => {
    await t.test('the new policy service answers the old replicas', () => keepsKeys('cd'));
    await t.test('apply stops at what the new replicas would refuse, and edits no policy', async () => {
      appendFileSync(FILE, replicaTable('e') + replicaTable('f'));
      const policy = readFileSync(`${FOLDER}/policy.json`, 'utf8');
      const settings = readFileSync(FILE, 'utf8');
      writeFileSync(FILE, settings.replace(PROJECT, '999'));
      assert.match(await fleet.run('apply --json', 1), new RegExp(`${APPS.marked}.*${PROJECT}.*gcp_projects`));
      writeFileSync(FILE, settings);
      const { findings } = JSON.parse(await fleet.run('apply --json', 1));
      assert.partialDeepStrictEqual(findings, [{ code: 'PLATFORM_REFUSED', subject: APPS.marked }]);
      assert.equal(readFileSync(`${FOLDER}/policy.json`, 'utf8'), policy);
      assert.ok(!existsSync(`${FOLDER}/machines/kms-e`));
      assert.equal(await checkByHand(today), 'failed');
      assert.equal(await checkByHand(today, ` --without ${APPS.marked}`), 'ok');
      await today.dstack(findings[0].command.replace(/^dstack /, ''));
      await fleet.run('status', 1);
      await keepsKeys('cd');
    });
    await t.test('apply names the application that got an SVID and a token', async () => {
      writeFileSync(FILE, readFileSync(FILE, 'utf8').replace('1'.repeat(64), '2'.repeat(64)));
      assert.match(await fleet.run('apply', 4), new RegExp(`${guest} .*SVIDs, tokens[^]*Deploy kms-e`));
    });
    await t.test('new replicas join the old ones, and all give the same keys', async () => {
      await boot(newHost, 'ef');
      assert.deepEqual((await codesOf('apply', 4)).slice(0, 2), ['REPLACED', 'REPLACED']);
      await keepsKeys('cdef');
      assert.equal(await checkByHand(today), 'ok');
    });
    await t.test('the old replicas are retired', async () => {
      writeFileSync(FILE, readFileSync(FILE, 'utf8').replace(replicaTable('c') + replicaTable('d'), ''));
      await fleet.run('apply');
      await oldHost.close();
      await fleet.run('backup');
      await fleet.run('status');
      await keepsKeys('ef');
    });
    await t.test('an old agent gets its keys at boot from a new replica', async () => {
      const config = `${FOLDER}/agent/sys-config.json`;
      writeFileSync(config, JSON.stringify({ ...readJson(config), kms_urls: [urlOf('e')] }));
      const hasKeys = (): Promise<boolean> => keyOfGuest().then(Boolean, () => false);
      assert.equal(await release.serving(`agent --config ${FOLDER}/dstack.toml`, hasKeys, keyOfGuest), guestKey);
      assert.match(await fleet.administer('e', 'audit tail'), new RegExp(`GetAppKey +app ${guest.slice(0, 8)}`));
    });
  };
  await withFleetPorts(async () => {
    await withPolicyService(release, beforeTheService);
    await withPolicyService(today, replace);
  }).finally(() => Promise.all([oldHost.close(), newHost.close()]));
}

/** The same fleet, which the release has moved to PostgreSQL. Its machines, database and policy service stay as they are. */
export async function tryFleetWithDatabase({ release, today }: Releases): Promise<void> {
  const fleet = new PracticeFleet(FOLDER, today);
  const keysAt = (letter: string): Promise<object[]> =>
    Promise.all(Object.keys(CLIENTS).map((client) => fleet.keyOf(letter, client)));
  const { keys } = await makeFleet(release, keysAt);
  const host = await hostOf(release);
  const takeOver = async (editor: string): Promise<void> => {
    for (const machine of await today.call('readMachines', { directory: resolve(FOLDER) })) await host.boot(machine);
    await new PracticeFleet(FOLDER, release).run('backup');
    const machines = fleet.machines();
    await fleet.run('backup');
    const { findings } = JSON.parse(await fleet.run('apply --json', 4));
    assert.partialDeepStrictEqual(findings, [{ code: 'OUTDATED' }, { code: 'OUTDATED' }]);
    assert.deepEqual(fleet.machines(), machines);
    for (const letter of 'cd') assert.deepEqual(await keysAt(letter), keys);
    await today.dstack(`policy revoke --compose-hash ${hashOf('staying-1')} --policy ${editor}`);
    for (const letter of 'cd') assert.ok('code' in (await fleet.keyOf(letter, 'staying-1')));
  };
  await withServer(release, async (server) => {
    await release.dstack(`policy import ${FOLDER}/policy.json --policy ${server.url('policy_owner')}`);
    writeFileSync(FILE, readFileSync(FILE, 'utf8').replace(/^policy = .*/m, `policy = "${server.url('operator')}"`));
    const serve = `policy serve --policy ${server.url('policy_service')} --listen ${POLICY_ADDRESS}`;
    const isUp = (output: string): boolean => output.includes(POLICY_ADDRESS);
    await withFleetPorts(() => release.serving(serve, isUp, () => takeOver(server.url('operator'))));
  }).finally(() => host.close());
}

/** What `dstack kms check` says of the applications in the saved log of kms-c, under that machine's edited settings. */
async function checkByHand(today: Checkout, options = ''): Promise<string> {
  const [old = ''] = globSync(`${FOLDER}/disks/kms-c/*/kms.toml`);
  const { core, ...rest } = await today.call('loadConfigFile', old);
  const { profile: _profile, accept: _accept, gcp_tdx_key_release: _gate, ...kept } = core;
  writeFileSync('by-hand.json', JSON.stringify({ ...rest, core: { ...kept, cert_dir: resolve('by-hand') } }));
  const command = `kms check --config by-hand.json --audit-log ${FOLDER}/audit/kms-c --json${options}`;
  const { checks } = JSON.parse(await today.dstack(command, [0, 1]));
  return checks.find(({ subject }: Untyped) => subject === 'served applications').status;
}

const hostOf = async (checkout: Checkout): Promise<Untyped> =>
  new (await checkout.load('PracticeHost'))(resolve(FOLDER));

const keyOfGuest = async (): Promise<string> =>
  JSON.parse(await curl(`-f --unix-socket ${SOCKET} http://localhost/GetKey?path=a`)).key;

function withPolicyService(checkout: Checkout, work: () => Promise<void>): Promise<void> {
  const command = `policy serve --policy ${FOLDER}/policy.json --listen ${POLICY_ADDRESS}`;
  return checkout.serving(command, (output) => output.includes(POLICY_ADDRESS), work);
}

/** The release makes a fleet whose replicas kms-c and kms-d also serve GCP, and gives out its first keys. */
async function makeFleet(
  release: Checkout,
  keysAt: (letter: string) => Promise<object[]>,
): Promise<{ keys: object[]; guestKey: string }> {
  const fleet = new PracticeFleet(FOLDER, release);
  const made = { keys: [] as object[], guestKey: '' };
  await fleet.running(release, async () => {
    const { osImage, pcr0 } = readJson('gcp-evidence/about.json');
    made.guestKey = await keyOfGuest();
    await fetchIdentity(release, SOCKET);
    const forGcp = `gcp_tdx_key_release = true
gcp_projects = ["${PROJECT}"]
accept = ["gcp-vtpm", "unlisted-gcp-images"] ${COMMENT}
attestation.root_ca.gcp_tpm = "gcp-tpm-root.pem"
image.gcp_pcr0 = ["${pcr0}"]`;
    writeFileSync(FILE, readFileSync(FILE, 'utf8').replace('gcp_tdx_key_release = false', forGcp));
    await fleet.addReplicas(['c', 'd'], 'apply');
    writeFileSync(FILE, readFileSync(FILE, 'utf8').replace(replicaTable('a') + replicaTable('b'), ''));
    await fleet.allow('staying', 1);
    await fleet.editPolicy(`allow --app-id ${APPS.marked} --compose-hash ${hashOf('marked-1')} --os-image ${osImage}`);
    await fleet.run('apply');
    await writeClients(release);
    made.keys = await keysAt('c');
    for (const key of made.keys) assert.ok('key' in key, JSON.stringify(key));
  });
  return made;
}

/** The clients have not finished their boot, like upstream's boot flow. */
async function writeClients(release: Checkout): Promise<void> {
  const { temp_ca_cert: cert, temp_ca_key: key } = JSON.parse(await curl(`-kf ${urlOf('c')}/prpc/GetTempCaCert?json`));
  const seed = Buffer.from(readFileSync(`${FOLDER}/seed`, 'utf8'), 'hex');
  const { machineOf, attestedPair } = await release.import('dist/src/cli/dev/clients.js');
  for (const [client, platform] of Object.entries(CLIENTS)) {
    const vmConfig = readJson(`${platform === 'tdx' ? FOLDER : 'on-gcp'}/agent/sys-config.json`).vm_config;
    const app = { appId: platform === 'tdx' ? APPS.staying : APPS.marked, composeHash: hashOf(client) };
    const pair = await attestedPair(machineOf({ platform, seed, vmConfig }, app), { cert, key });
    writeFileSync(`${FOLDER}/clients/${client}.pem`, pair.cert);
    writeFileSync(`${FOLDER}/clients/${client}.key`, pair.key);
  }
}
