// What signers read in their copy of a fleet's folder, from the first change to the first version.
import { appendFileSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, vi } from 'vitest';
import { readMachines } from '../../../../src/cli/fleet/folder/machines.ts';
import { trustedRoots } from '../../../../src/cli/shared/fleet-folder/roots.ts';
import { type AbiValue, contractFunction, type Hex } from '../../../../src/kms/policy/chain/abi.ts';
import { startFleetOnChain } from '../../../support/fleet/fleet-on-chain.ts';
import { eifOf } from '../../../support/machine/cloud/laptop/eif.ts';

vi.setConfig({ testTimeout: 400_000 });
const { practice, node, governance, workloads, importFile, explain, finish } = await startFleetOnChain();
const STRANGER = 'ee'.repeat(32);

function replaceIn(path: string, from: string, to: string): void {
  expect(readFileSync(path, 'utf8')).toContain(from);
  writeFileSync(path, readFileSync(path, 'utf8').replaceAll(from, to));
}

async function expectAccounted(file: string, ...names: string[]): Promise<void> {
  const { status, text } = await explain(file);
  expect(status, text).toBe(0);
  for (const name of names) expect(text).toContain(`That is ${name}`);
  expect(text).not.toContain('NOT ACCOUNT');
}

it('names the first machine, and believes no record of a measurement', async () => {
  expect(await workloads.run('apply', 4)).toContain('`dstack chain check --explain changes/1.json` in a copy');
  await expectAccounted(
    'changes/1.json',
    'the timelock, stated',
    'the KMS a, computed from machines/a/app-compose.json',
    'the OS image of a, computed',
    'the host of a, b, stated as machine.device',
  );
  const { status, text } = await explain('changes/1.json', (copy) => {
    for (const file of ['changes/1.json', 'machines/a/machine.json'])
      replaceIn(join(copy, file), String(readMachines(practice)[0]?.measurement), STRANGER);
  });
  expect(status).toBe(1);
  expect(text).toMatch(/failed .*NOT ACCOUNT for that KMS measurement. It is recorded as the KMS a, but another value/);
  await importFile(1);
});

it('verifies the root from its evidence, and names a new application', async () => {
  await practice.deploy('a');
  appendFileSync(practice.fleetFile, '\n[app.signer]\nenclave = "signer.eif"\n');
  expect(await workloads.run('apply', 4)).toContain(
    'Change 2: register root epoch 0, allow the KMS b, create web, and create signer.',
  );
  await expectAccounted(
    'changes/2.json',
    'root epoch 0, made by the KMS a, as verified from roots/0.json',
    'the KMS b',
    'the application web',
  );
  const { k256_pubkey: key } = JSON.parse(readFileSync(join(practice.directory, 'roots/0.json'), 'utf8'));
  const { status, text } = await explain('changes/2.json', (copy) => {
    // This is the same point with the other sign, and so a valid key.
    const other = `${key.startsWith('02') ? '03' : '02'}${key.slice(2)}`;
    for (const file of ['changes/2.json', 'roots/0.json']) replaceIn(join(copy, file), key, other);
  });
  expect(status).toBe(1);
  expect(text).toMatch(/failed .*NOT ACCOUNT for that root. .*the root keys are not verified/);
  await importFile(2);
});

it('hashes a version again, and finds its application on the chain', async () => {
  await practice.deploy('b');
  await finish('apply');
  const settings = readFileSync(join(practice.directory, 'apps/signer/agent.toml'), 'utf8');
  expect(settings).toContain(`key_provider_id = "${trustedRoots(practice)[0]?.ca_pubkey}"`);
  writeFileSync(join(practice.directory, 'signer.eif'), eifOf({ tag: settings, command: [], environment: [] }));
  expect(await workloads.run('allow web signer', 4)).toContain(
    'allow web#1 on tdx, allow signer#1 on nitro, and raise',
  );
  await expectAccounted(
    'changes/3.json',
    'the application web, created under that name',
    `web#1, hashed from ${workloads.folderOf('web#1')}/app-compose.json, which pins root epoch 0`,
    'an OS image of web, stated in the dstack-app.toml',
    'signer#1, measured from',
    'the delay of 5 s',
  );
  const manifest = `${workloads.folderOf('web#1')}/app-compose.json`;
  const changed = await explain('changes/3.json', (copy) => appendFileSync(join(copy, manifest), ' '));
  expect(changed).toEqual({ status: 1, text: expect.stringContaining(`as web#1, but ${manifest} has another hash`) });
  const missing = await explain('changes/3.json', (copy) => rmSync(join(copy, manifest)));
  expect(missing).toEqual({ status: 1, text: expect.stringContaining(`${manifest} is missing`) });
});

it('fails every other value that is allowed, and warns of one that is revoked', async () => {
  const app: Hex = `0x${workloads.identityOf('web#1').appId}`;
  const call = (to: Hex, signature: string, ...args: AbiValue[]) => {
    return { to, value: '0', data: contractFunction(signature)(...args).data };
  };
  const explainCalls = (...transactions: object[]) =>
    explain('other.json', (copy) =>
      writeFileSync(join(copy, 'other.json'), JSON.stringify({ chainId: '31337', transactions })),
    );
  const hash = `0x${STRANGER}`;
  const unknown = {
    'OS image': call(node.kms, 'addOsImageHashAtEpoch(uint256,bytes32)', 0n, hash),
    'KMS measurement': call(node.kms, 'addKmsAggregatedMrAtEpoch(uint256,bytes32)', 0n, hash),
    'KMS device': call(node.kms, 'addKmsDeviceAtEpoch(uint256,bytes32)', 0n, hash),
    root: call(node.kms, 'activateRootEpoch(uint256,bytes32)', 1n, hash),
    call: call(node.kms, 'transferOwnership(address)', governance.safe),
    'compose hash': call(app, 'addComposeHashAtEpoch(uint256,bytes32)', 0n, hash),
    'list of platforms': call(app, 'setAllowedTeeVariants(string[])', ['dstack-nitro-enclave']),
    delay: call(governance.timelock, 'updateDelay(uint256)', 1n),
  };
  const { status, text } = await explainCalls(...Object.values(unknown));
  expect(status).toBe(1);
  expect([...text.matchAll(/failed .*NOT ACCOUNT for that (.*)\./g)].map(([, what]) => what)).toEqual(
    Object.keys(unknown),
  );
  const removal = call(node.kms, 'removeKmsAggregatedMrAtEpochs(uint256,uint256,bytes32)', 0n, 0n, hash);
  expect(await explainCalls(removal)).toEqual({ status: 0, text: expect.stringMatching(/warning .*NOT ACCOUNT/) });
});
