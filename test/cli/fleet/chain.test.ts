// One fleet on a chain, in order. A Safe sends the files that the commands write, through a timelock.
import { globSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, expect, it, vi } from 'vitest';
import { CANCEL, idOf } from '../../../src/cli/chain/timelock.ts';
import { readChanges } from '../../../src/cli/fleet/folder/changes.ts';
import { proposalOf } from '../../../src/cli/fleet/policy/chain-fates.ts';
import { contractFunction } from '../../../src/kms/policy/chain/abi.ts';
import { sha256 } from '../../../src/lib/crypto/sha256.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { developmentPpid } from '../../../src/simulator/tdx/tdx-pki.ts';
import { dstack } from '../../support/bin/run-dstack.ts';
import { Governance } from '../../support/chain/governance.ts';
import { startTestChain } from '../../support/chain/test-chain.ts';
import { APP, Operator } from '../../support/fleet/operator.ts';
import { startPractice } from '../../support/fleet/practice.ts';

vi.setConfig({ testTimeout: 400_000 });
const [practice, node] = await Promise.all([startPractice(), startTestChain()]);
afterAll(() => Promise.all([practice.close(), node.stop()]));
const operator = new Operator(practice);
const governance = await Governance.deploy(node.chain.url, 0);
const image = hex(practice.workspace.image);
const changes = () => readChanges({ directory: dirname(practice.fleetFile) });
const files = (): string[] => globSync(join(dirname(practice.fleetFile), 'changes', '*'));

/** Anvil confirms at once, but a KMS uses a head block for one second (docs/spec/chain.md section 2.1). */
const settle = (): Promise<void> => sleep(1_100);

/** Changes a list of DstackKms without the fleet, while the delay is zero. */
async function edit(name: string, lastEpoch: bigint, value: string): Promise<void> {
  const signature = `${name}AtEpochs(uint256,uint256,bytes32)`;
  const execute = await governance.schedule(node.kms, signature, 0n, lastEpoch, `0x${value}`);
  await execute();
}

/** Runs a command that must write one file, and imports that. */
async function sign(command: string): Promise<string> {
  const printed = await operator.run(command, 4);
  expect(files(), printed).toHaveLength(1);
  expect(printed).toContain(`imports ${files()[0]}`);
  await governance.importFile(String(files()[0]));
  await settle();
  return printed;
}

/** A KMS sees new blocks only as its allowance of requests permits, so the operator repeats the command as it says. */
async function finish(command: string, expected = 0): Promise<string> {
  for (let repeats = 0; repeats < 5; repeats++) {
    const { status, text } = await operator.start(command);
    if (status === 4 && text.includes('not in force yet')) continue;
    expect(status, text).toBe(expected);
    return text;
  }
  return operator.run(command, expected);
}

it('sets up two replicas', async () => {
  const chain = Object.entries(node.settings).map(([key, value]) => `auth_api.chain.${key} = ${JSON.stringify(value)}`);
  await node.chain.placeApp(node.kms, `0x${APP.appId}`, `0x${APP.composeHash}`);
  await governance.takeOver(node.kms);
  operator.edit(/^policy = .*/m, 'roots_url = "https://example.com/roots"');
  operator.edit(
    /^auth_api.*/m,
    ['auth_api.insecure_allow_few_providers = true', 'auth_api.type = "chain"', ...chain].join('\n'),
  );
  practice.addReplicas('a', 'b');
  expect(await operator.run('apply', 4)).toMatch(/machine\.device.*Deploy a /s);
  await practice.deploy('a');
  operator.edit(/^\[machine\]/m, `[machine]\ndevice = "${hex(sha256(developmentPpid(practice.workspace.seed)))}"`);
  expect(await sign('apply')).toContain('Change 1: allow the KMS a.');
  expect(await sign('apply')).toContain('Change 2: register root epoch 0 and allow the KMS b.');
  await practice.deploy('b');
  // Readiness keeps the chain's earlier refusal for some seconds, which is less than a real machine needs to boot.
  const report = async () => JSON.parse((await operator.start('status --json')).text).replicas[0];
  await expect.poll(report, { timeout: 60_000, interval: 1_000 }).toMatchObject({ name: 'a', state: 'serving' });
  await operator.run('apply');
  expect(files()).toEqual([]);
  await edit('addOsImageHash', 0n, image);
  await expect.poll(() => operator.key(operator.portOf('b')), { timeout: 10_000 }).toMatch(/^[0-9a-f]{64}$/);
});

it('creates and activates no root beside a KMS that the folder does not know', async () => {
  const other = 'ee'.repeat(32);
  await edit('addKmsAggregatedMr', 0n, other);
  const refusal = await operator.run('rotate', 1);
  expect(refusal).toMatch(/this folder may be an old copy.*e{64}/s);
  expect(refusal).not.toContain('create root epoch');
  expect(await sign(`rotate --without ${other}`)).toContain('Change 3: register root epoch 1 and carry');
  expect(await finish('rotate --activate', 1)).toMatch(
    /nothing was activated.*dstack chain revoke --mr-aggregated e{64}/s,
  );
  expect(await operator.run(`rotate --activate --without ${other}`, 1)).toMatch(/would not boot.*add --fresh-disk/s);
  expect(files()).toEqual([]);
  expect(await sign(`rotate --activate --without ${other} --fresh-disk`)).toMatch(
    /cannot let an application stay.*cannot be undone/s,
  );
  expect(await finish('rotate --activate')).toContain('Every replica serves root epoch 1');
  expect(await operator.key(operator.portOf('a'))).toMatch(/^[0-9a-f]{64}$/);
});

it('closes the old epoch with the files that the manual names', async () => {
  const chain = (...words: string[]) => dstack(['chain', ...words, '--config', practice.fleetFile]);
  const oldKey = () => operator.key(operator.portOf('a'), { root_epoch: 0 });
  const file = (role = ''): string => join(practice.directory, `close${role}.json`);
  expect(await oldKey()).toMatch(/^[0-9a-f]{64}$/);
  expect(String((await chain('check')).stdout)).toMatch(new RegExp(`allows .*${image} in root epoch 0, 1$`, 'm'));
  const { status, stderr } = await chain('revoke', '--root-epoch', '0', '--os-image', image, '--safe', file());
  expect(status, stderr).toBe(0);
  for (const role of ['-schedule', '-execute']) await governance.importFile(file(role));
  expect(String((await chain('check')).stdout)).toMatch(new RegExp(`allows .*${image} in root epoch 1$`, 'm'));
  await expect.poll(oldKey, { timeout: 30_000, interval: 500 }).not.toMatch(/^[0-9a-f]{64}$/);
  expect(await operator.key(operator.portOf('a'))).toMatch(/^[0-9a-f]{64}$/);
});

it('leaves a leaked root after a delay, and brings no revoked image or cancelled change back', async () => {
  expect(await operator.run(`rotate --leaked --app ${APP.appId} --to 1`, 1)).toContain('cannot record a leak');
  await edit('removeOsImageHash', 1n, image);
  const old = operator.portOf('a');
  practice.removeReplicas('a', 'b');
  practice.addReplicas('c', 'd');
  expect(await sign('rotate --leaked')).toContain('Change 5: allow the KMS c and allow the KMS d.');
  await practice.deploy('c', 'd');
  await (
    await governance.schedule(governance.timelock, 'updateDelay(uint256)', 2n)
  )();
  const activate = `rotate --leaked --activate --without ${APP.appId}`;
  expect(await operator.run('rotate --leaked --activate', 1)).toMatch(
    new RegExp(`nothing was activated.*the application ${APP.appId}`, 's'),
  );
  expect(await sign(activate)).toMatch(/Change 6: remove every KMS but .* activate root epoch 2/);
  expect(JSON.stringify(changes().at(-1))).not.toContain(image);
  for (const record of changes().slice(-1))
    await governance.send([{ to: governance.timelock, data: contractFunction(CANCEL)(idOf(proposalOf(record))).data }]);
  expect(await operator.run(activate, 1)).toContain('--again 6');
  await sign(`${activate} --again 6`);
  expect(await operator.run('status', 1)).toMatch(/Change 7: .*Waiting for the timelock until/s);
  await node.chain.rpc('evm_increaseTime', 2);
  await node.chain.rpc('anvil_mine');
  await sign('rotate --leaked --activate');
  expect(await finish('rotate --leaked --activate')).toContain('Root epoch 2 is served');
  expect(await operator.run('status', 3)).toContain('--without policy');
  await operator.run('status --without policy');
  expect(await operator.run('rotate --leaked --revoke', 1)).toContain('nothing was revoked');
  expect(await operator.key(old)).toContain('self authorization failed');
});
