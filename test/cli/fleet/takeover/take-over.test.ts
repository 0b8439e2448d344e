// The stored Safe files rebuild the chain of the stored folder. A script answers for gcloud, and the test for the machine.
import { chmodSync, statSync } from 'node:fs';
import { createRequire } from 'node:module';
import { afterAll, afterEach, beforeEach, expect, it, vi } from 'vitest';
import { REGISTER_ROOT } from '../../../../src/cli/chain/known-calls.ts';
import { startAnvil } from '../../../../src/cli/dev/chain/anvil.ts';
import { DevelopmentChain } from '../../../../src/cli/dev/chain/development-chain.ts';
import { recordStatedIds } from '../../../../src/cli/fleet/apps/requests.ts';
import { readApps } from '../../../../src/cli/fleet/folder/apps.ts';
import { listedDevice, readMachines } from '../../../../src/cli/fleet/folder/machines.ts';
import { tokenForMachine, tokenOf } from '../../../../src/cli/fleet/machines/admin-tokens.ts';
import { outdatedMachines } from '../../../../src/cli/fleet/machines/machines.ts';
import { FolderProofs } from '../../../../src/cli/fleet/policy/folder-proofs.ts';
import { draftFleetFile } from '../../../../src/cli/fleet/takeover/first-file.ts';
import { takeOver } from '../../../../src/cli/fleet/takeover/take-over.ts';
import { type FleetFile, readFleetFile } from '../../../../src/cli/shared/fleet-file/fleet-file.ts';
import { saveProjectNumber } from '../../../../src/cli/shared/fleet-folder/cloud.ts';
import { recordsOf } from '../../../../src/cli/shared/fleet-folder/records.ts';
import { newestServed, trustedRoots } from '../../../../src/cli/shared/fleet-folder/roots.ts';
import { contractFunction, type Hex } from '../../../../src/kms/policy/chain/abi.ts';
import { sha256 } from '../../../../src/lib/crypto/sha256.ts';
import { hex } from '../../../../src/lib/encoding/hex.ts';
import { CommandError } from '../../../../src/lib/errors/command-error.ts';
import { DurableFiles } from '../../../../src/lib/files/durable-files.ts';
import { StoredFolder, storedText } from '../../../support/released-cloud-guide/stored-folder.ts';

const DELAY = 48 * 3600;
const anvil = await startAnvil(['--slots-in-an-epoch', '1', '--auto-impersonate']);
afterAll(() => anvil.stop(1000));
const node = new DevelopmentChain(anvil.url);
const [, safe] = await node.rpc<[Hex, Hex]>('eth_accounts');
const { bytecode } = createRequire(import.meta.url)('@openzeppelin/contracts/build/contracts/TimelockController.json');
const nobody = `0x${'00'.repeat(20)}`;
const timelock = await node.deploy(
  bytecode,
  'uint256,address[],address[],address',
  BigInt(DELAY),
  [safe],
  [safe],
  nobody,
);
const contract = await node.deployKms('epochs');
await node.send(contract, 'transferOwnership(address)', timelock);
for (let number = 10; number <= 19; number++) {
  for (const { to, data } of JSON.parse(storedText(`beside-cloud/imported/${number}.json`)).transactions)
    await node.transact({ from: safe, to, data });
  await node.rpc('evm_increaseTime', DELAY);
  await node.rpc('anvil_mine', 3, 0);
}

const { time } = JSON.parse(storedText('beside-cloud/about.json'));
beforeEach(() => void vi.useFakeTimers({ toFake: ['Date'], now: time * 1000, shouldAdvanceTime: true }));
afterEach(() => void vi.useRealTimers());

/** Has the operator answer, and trust the simulated vendors and the local chain. */
async function drafted(folder = new StoredFolder()): Promise<StoredFolder> {
  await draftFleetFile(folder.fleetFile, () => undefined);
  const { pcr0 } = JSON.parse(folder.read('../gcp-evidence/about.json'));
  folder.edit('fleet.toml', 'project = ""', 'project = "ours"');
  folder.edit('fleet.toml', 'allow_from = []', 'allow_from = ["192.0.2.1"]');
  folder.edit('fleet.toml', /\[\[settings\.core\.auth_api\.chain\.rpc_urls\]\][^[]*/g, '');
  folder.edit('fleet.toml', /^chain_id = .*/m, `$&\nrpc_urls = ["${anvil.url}"]`);
  folder.edit('fleet.toml', /^download_url = .*/m, `gcp_pcr0 = ["${pcr0}"]`);
  folder.edit(
    'fleet.toml',
    /$/,
    `\n[settings.core.attestation]
insecure_allow_external_trust_anchors = true
collateral_file = "../gcp-evidence/collateral.json"
root_ca = { tdx = "../gcp-evidence/tdx-root.pem", gcp_tpm = "../gcp-evidence/gcp-tpm-root.pem" }\n`,
  );
  await saveProjectNumber(folder, 'ours', '123456789012');
  await recordStatedIds(readFleetFile(folder.fleetFile));
  setInstances(folder, 'kms-1');
  return folder;
}

function setInstances(folder: StoredFolder, ...names: readonly string[]): void {
  const instances = names.map((name) => ({ name, zone: 'us-central1-a', status: 'RUNNING', networkInterfaces: [] }));
  folder.write('../bin/gcloud', `#!/bin/sh\n[ "$2 $3" = 'instances list' ] && echo '${JSON.stringify(instances)}'\n`);
  chmodSync(folder.path('../bin/gcloud'), 0o755);
  vi.stubEnv('PATH', `${folder.path('../bin')}:${process.env['PATH']}`);
}

/** @param live the machine's answer; by default it gives none */
async function take(folder: StoredFolder, { without = [] as string[], live = '' } = {}): Promise<FleetFile> {
  const run = { fleet: readFleetFile(folder.fleetFile), without, say: () => undefined };
  const ask = async () => (live === '' ? new CommandError('UNAVAILABLE', 'no answer') : Buffer.from(live));
  return (await takeOver(run, ask)).fleet;
}

const stored = (file: string): string => storedText(`cloud/${file}`).trim();

const WEB = hex(sha256(storedText('cloud/web/shared/app-compose.json')));

async function expectWholeFleet(fleet: FleetFile): Promise<void> {
  const { ca_pubkey, k256_pubkey, attestation } = JSON.parse(stored('root-0.json'));
  expect(trustedRoots(fleet)).toEqual([{ ca_pubkey, k256_pubkey, attestation }]);
  expect([newestServed(fleet), recordsOf(fleet).firstSafeEpoch]).toEqual([0, 0]);
  expect(fleet.timelock).toEqual({ address: timelock.slice(2).toLowerCase(), delay: DELAY });
  const machines = readMachines(fleet);
  const [measurement, device, token] = ['measurement', 'device', 'admin.token'].map((file) => stored(`kms-1/${file}`));
  expect(machines).toMatchObject([{ name: 'kms-1', zone: 'us-central1-a', measurement, device, expectedRoot: null }]);
  expect(machines.map((one) => [listedDevice(one), tokenOf(fleet, one).text])).toEqual([[device, token]]);
  expect(readApps(fleet).get('web')).toMatchObject({
    id: stored('web.id'),
    versions: [{ composeHash: WEB, rootEpoch: 0, root: k256_pubkey, wasAllowed: true, request: null }],
  });
  // This also verifies the root and its maker from the new records.
  expect(await new FolderProofs(fleet).version('web', WEB)).toMatchObject({ name: `web@${WEB.slice(0, 12)}` });
  const { tokens } = recordsOf(fleet);
  expect(tokens.map(({ path }) => statSync(path).mode & 0o777)).toEqual([0o600, 0o600]);
  const [entry] = fleet.replicas;
  const forNewMachine = entry && (await tokenForMachine({ fleet, without: [] }, entry, 0));
  expect(forNewMachine).toMatchObject({ isNew: false, text: tokens[1]?.text });
  expect(forNewMachine?.text).not.toBe(token);
}

it('records the root, the machine and the version, keeps every old file, and then changes nothing', async () => {
  const folder = new StoredFolder();
  const old = folder.hashes();
  await expectWholeFleet(await take(await drafted(folder)));
  const after = folder.hashes();
  expect(after).toMatchObject(old);
  expect(await draftFleetFile(folder.fleetFile, () => undefined)).toEqual([]);
  await take(folder);
  expect(folder.hashes()).toEqual(after);
});

it('takes over files with CRLF and a byte order mark', async () => {
  const folder = await drafted();
  folder.saveAllForWindows();
  await expectWholeFleet(await take(folder));
  expect(folder.read('fleet.toml')).not.toMatch(/[^\r]\n/);
});

it('ends the same after a failure at any write', async () => {
  const { replace } = DurableFiles.prototype;
  let left = 0;
  vi.spyOn(DurableFiles.prototype, 'replace').mockImplementation(function (this: DurableFiles, ...args) {
    return --left === 0 ? Promise.reject(new Error('killed')) : replace.apply(this, args);
  });
  let writes = 1;
  for (; ; writes++) {
    const folder = await drafted();
    left = writes;
    const failure = await take(folder).then(() => null, String);
    if (failure === null) break;
    expect([failure, trustedRoots(folder)]).toEqual(['Error: killed', []]);
    await expectWholeFleet(await take(folder));
  }
  expect(writes).toBeGreaterThan(10);
}, 120_000);

it("records the machine's own holders, whatever kms.toml has said since", async () => {
  const folder = new StoredFolder();
  folder.edit('kms.toml', /^.*name = "escrow".*\n/m, '');
  const changed = outdatedMachines(await take(await drafted(folder))).get('kms-1');
  expect(changed?.filter((key) => !/attestation|image\.|rpc_urls/.test(key))).toEqual(['settings.core.backup.holders']);
});

it("prefers the machine's present evidence", async () => {
  const folder = await drafted();
  folder.write('kms-1/info.json', '');
  await expectWholeFleet(await take(folder, { live: stored('kms-1/info.json') }));
});

it('records no version that the contract does not allow', async () => {
  const folder = await drafted();
  folder.edit('web/shared/app-compose.json', 'nginx:alpine', 'nginx:next');
  expect(readApps(await take(folder)).get('web')?.versions).toEqual([]);
});

it("keeps an enclave's own files, without the settings that are gone", async () => {
  const folder = new StoredFolder();
  folder.write('signer.id', `${'ab'.repeat(20)}\n`);
  folder.write('signer/Containerfile', 'FROM own\n');
  folder.write('signer/agent.toml', '[default.core]\nprofile = "strict-2"\nproxy = "vsock://3:1"\n');
  const { apps } = await take(await drafted(folder));
  expect(apps[0]).toMatchObject({ name: 'signer', kind: 'enclave', file: folder.path('signer.eif') });
  expect(folder.read('apps/signer/Containerfile')).toBe('FROM own\n');
  expect(folder.read('apps/signer/agent.toml')).toBe('[default.core]\nproxy = "vsock://3:1"\n');
});

it('leaves a machine out by its name, and takes root_ca in place of evidence', async () => {
  const folder = await drafted();
  folder.remove('kms-1/measurement');
  folder.edit('fleet.toml', /\[\[replica\]\][^[]*/, '');
  await expect(take(folder, { without: ['kms-1'] })).rejects.toThrow(/no measurement of a KMS is known.*root_ca/s);
  folder.edit('fleet.toml', /^/, 'root_ca = "kms-1/root-ca.pem"\n');
  const fleet = await take(folder, { without: ['kms-1'] });
  expect([readMachines(fleet), newestServed(fleet)]).toEqual([[], 0]);
});

it('verifies a root whose maker is deleted, and then counts it as adopted', async () => {
  const folder = await drafted();
  folder.edit('fleet.toml', /\[\[replica\]\][^[]*/, '');
  setInstances(folder);
  const { k256_pubkey } = JSON.parse(stored('root-0.json'));
  expect(trustedRoots(await take(folder))).toMatchObject([{ k256_pubkey, attestation: '' }]);
  expect(await new FolderProofs(readFleetFile(folder.fleetFile)).version('web', WEB)).toMatchObject({
    name: `web@${WEB.slice(0, 12)}`,
  });
});

it('refuses while the contract has a next root', async () => {
  const snapshot = await node.rpc('evm_snapshot');
  try {
    await node.rpc('anvil_setBalance', timelock, '0xffffffffffffffffff');
    const keys = [`0x${JSON.parse(stored('root-0.json')).ca_pubkey.replace(/..$/, '00')}`, `0x02${'11'.repeat(32)}`];
    const { data } = contractFunction(REGISTER_ROOT)(...keys, 'https://example.com/root-1.json');
    await node.transact({ from: timelock, to: contract, data });
    await expect(take(await drafted())).rejects.toThrow('root is pending: the policy has not activated root epoch 1');
  } finally {
    await node.rpc('evm_revert', snapshot);
  }
});

const SECOND = '\n[[replica]]\nname = "kms-2"\nzone = "us-central1-b"\n';

it.each<[string, (folder: StoredFolder) => unknown, RegExp]>([
  ['no token', (one) => one.remove('kms-1/admin.token'), /admin\.token is missing.*--without kms-1/s],
  ["another machine's token", (one) => one.write('kms-1/admin.token', stored('kms-2/admin.token')), /not the token/],
  ['another measurement', (one) => one.write('kms-1/measurement', '00'.repeat(32)), /another measurement/],
  ['no evidence', (one) => one.remove('kms-1/info.json'), /info\.json is missing/],
  ['cut evidence', (one) => one.write('kms-1/info.json', '{"app_id"'), /evidence is damaged/],
  ['other deployed files', (one) => one.edit('kms-1/shared/app-compose.json', '400', '401'), /not taken.*compose/i],
  ['another project', (one) => saveProjectNumber(one, 'ours', '1'), /kms-1 is not taken over.*project/],
  ['another root', (one) => one.edit('root-0.json', /"k256_pubkey": ?"0./, '"k256_pubkey":"04'), /not root epoch 0/],
  ['a root without evidence', (one) => one.edit('root-0.json', '"attestation"', '"other"'), /keys are not verified/],
  ['a deleted machine', (one) => setInstances(one), /project ours has no machine kms-1/],
  ['an unlisted machine', (one) => setInstances(one, 'kms-1', 'kms-2'), /kms-2 exists, and .* does not list it/],
  [
    'a machine in its set-up',
    (one) => [setInstances(one, 'kms-1', 'kms-2'), one.edit('fleet.toml', /$/, SECOND)],
    /kms-2 has no root-ca\.pem/,
  ],
])('refuses %s, and writes nothing', async (_name, spoil, message) => {
  const folder = await drafted();
  await spoil(folder);
  const before = folder.hashes();
  await expect(take(folder)).rejects.toMatchObject({ name: 'CommandError', message: expect.stringMatching(message) });
  expect(folder.hashes()).toEqual(before);
});
