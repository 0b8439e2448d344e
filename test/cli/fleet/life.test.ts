// The life of one fleet, in order. Every command is killed at each of its steps.
import { globSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, expect, it, vi } from 'vitest';
import { JWKS_PATH } from '../../../src/kms/identity/openid-documents.ts';
import { dstack } from '../../support/bin/run-dstack.ts';
import { readMachines } from '../../../src/cli/fleet/folder/machines.ts';
import { APP, Operator } from '../../support/fleet/operator.ts';
import { startPractice } from '../../support/fleet/practice.ts';

vi.setConfig({ testTimeout: 600_000 });
const practice = await startPractice();
afterAll(() => practice.close());
const operator = new Operator(practice);
const portsOf = (...names: string[]) => names.map((name) => operator.portOf(name));
const measurements = () => readMachines(practice).map(({ measurement }) => measurement);
let addresses: number[] = [];
let key = '';

/** Calls each of the application's addresses in turn, without failover. */
async function underTraffic(work: () => Promise<void>): Promise<void> {
  const state = { isDone: false };
  const answers: string[] = [];
  const traffic = async () => {
    for (; !state.isDone; await delay(100)) answers.push(await operator.key(Number(addresses[answers.length % 3])));
  };
  await Promise.all([traffic(), work().finally(() => (state.isDone = true))]);
  expect(new Set(answers)).toEqual(new Set([key]));
}

function tokenKeys(): string[] {
  const files = globSync(join(practice.directory, 'issuer/*', JWKS_PATH));
  return files.flatMap((file) => JSON.parse(readFileSync(file, 'utf8')).keys.map(({ kid }: { kid: string }) => kid));
}

async function expectBackupOf(epoch: number): Promise<void> {
  const file = globSync(join(practice.directory, 'backups/*/backup.json')).toSorted().at(-1);
  expect(JSON.parse(readFileSync(join(String(file), '../policy.json'), 'utf8'))).toEqual(operator.policy);
  const holder = join(practice.directory, 'holders/alice.key');
  const root = operator.policy.rootEpochs[epoch].k256Pubkey;
  expect(
    await dstack(['kms', 'verify-backup', String(file), '--expected-root', root, '--identity', holder]),
  ).toMatchObject({ status: 0 });
}

it('sets up three replicas and their backup in three commands', async () => {
  practice.addReplicas('a', 'b', 'c');
  expect(await operator.runKilled('apply', 4)).toContain('Deploy a ');
  await practice.deploy('a');
  expect(await operator.runKilled('apply', 4)).toMatch(/Deploy b .*Deploy c /s);
  await practice.deploy('b', 'c');
  await operator.runKilled('apply');
  await operator.run('status');
  await expectBackupOf(0);
  await operator.runKilled('backup');
  await operator.allowApp();
  addresses = portsOf('a', 'b', 'c');
  key = await operator.key(operator.portOf('c'));
  expect(key).toMatch(/^[0-9a-f]{64}$/);
});

it('rotates in two commands, and loses no call', async () => {
  await underTraffic(async () => {
    await operator.runKilled('rotate', 4);
    expect(operator.policy.currentRootEpoch ?? 0).toBe(0);
    await expectBackupOf(1);
    expect(await operator.runKilled('rotate --activate')).toContain('Every replica serves root epoch 1');
  });
  expect(operator.policy).toMatchObject({ currentRootEpoch: 1, rootEpochs: { length: 2 } });
  await operator.run('status');
});

it('upgrades in three commands, and loses no call', async () => {
  await underTraffic(async () => {
    operator.edit('sha256:1', 'sha256:2');
    practice.addReplicas('d', 'e', 'f');
    await operator.runKilled('apply', 4);
    await practice.deploy('d', 'e', 'f');
    expect(await operator.runKilled('apply', 4)).toContain('remove the old replicas');
    await operator.administer('f', 'drain');
    expect(await operator.run('apply', 1)).toMatch(/the new replicas cannot take over yet:\nf: /);
    await operator.administer('f', 'drain --undo');
    addresses = portsOf('d', 'e', 'f');
    const old = operator.portOf('a');
    practice.removeReplicas('a', 'b', 'c');
    await operator.runKilled('apply');
    expect(await operator.key(old)).not.toBe(key);
  });
  await Promise.all(['a', 'b', 'c'].map((name) => practice.stop(name)));
  expect(operator.policy.kms.mrAggregated).toEqual(measurements());
  const log = globSync(join(practice.directory, 'audit/a/**/*.jsonl')).map((file) => readFileSync(file, 'utf8'));
  expect(log.join()).toContain(APP.appId);
  await operator.run('status');
  await expectBackupOf(1);
});

it('gives one application new keys, once', async () => {
  expect(await operator.run(`rotate --app ${APP.appId} --to 1`, 1)).toContain('add --fresh-disk');
  await operator.runKilled(`rotate --app ${APP.appId} --to 1 --fresh-disk`);
  expect(await operator.run(`rotate --app ${APP.appId} --to 1`)).toContain('at app epoch 1');
  const keys = new Set(await Promise.all(addresses.map((port) => operator.key(port))));
  expect([...keys]).toEqual([expect.stringMatching(/^[0-9a-f]{64}$/)]);
  expect(keys).not.toContain(key);
  await expectBackupOf(1);
});

it('leaves a leaked root and a prepared one in four commands', async () => {
  await operator.run('rotate', 4);
  const stolen = operator.policy.rootEpochs[2];
  const leakedKeys = tokenKeys();
  expect(leakedKeys).not.toEqual([]);
  const [old] = readMachines(practice);
  practice.removeReplicas('d', 'e', 'f');
  practice.addReplicas('g', 'h', 'i');
  expect(await operator.run('rotate --leaked --revoke', 1)).toContain('records no unfinished leak of the root');
  await operator.runKilled('rotate --leaked', 4);
  expect(globSync('issuer', { cwd: practice.directory }), 'the leaked token keys').toEqual([]);
  await practice.deploy('g', 'h', 'i');
  expect(await operator.run('backup', 1)).toContain('the leaked root is being replaced');
  expect(await operator.run('rotate --leaked --revoke', 1)).toContain('not replaced yet');
  expect(await operator.runKilled('apply', 4)).toContain('rotate --leaked --activate');
  expect(operator.policy.currentRootEpoch).toBe(1);
  // Another workstation, which knows of no leak, registers that root again.
  const { rootEpochs } = operator.policy;
  writeFileSync(practice.policyFile, JSON.stringify({ ...operator.policy, rootEpochs: [...rootEpochs, stolen] }));
  expect(practice.log('g'), 'the new token is not sent under the leaked root').not.toContain('ListRootEpochs');
  expect(await operator.runKilled('rotate --leaked --activate', 4)).toMatch(
    new RegExp(`g to h.*${APP.composeHash}.*--revoke`, 's'),
  );
  expect(practice.log('g')).toContain('ListRootEpochs');
  expect(await operator.key(operator.portOf('h'))).toContain('compose hash not allowed');
  await operator.allowApp();
  await expect.poll(() => operator.key(operator.portOf('h'))).toContain('a root has leaked');
  expect(await operator.key(Number(addresses[0]))).not.toMatch(/^[0-9a-f]{64}$/);
  await operator.editPolicy(`allow --app-id ${APP.appId} --compose-hash ${'ab'.repeat(32)}`);
  await operator.runKilled('rotate --leaked --revoke');
  expect(operator.policy.apps[APP.appId].composeHashes).toEqual(['ab'.repeat(32)]);

  expect(operator.policy).toMatchObject({ currentRootEpoch: 2, kms: { mrAggregated: measurements() } });
  expect(operator.policy.rootEpochs).not.toContainEqual(stolen);
  expect(readMachines(practice).map(({ tokenHash }) => tokenHash)).not.toContain(old?.tokenHash);
  expect(tokenKeys()).toHaveLength(1);
  expect(leakedKeys).not.toContain(tokenKeys()[0]);
  await expectBackupOf(2);
  await operator.run('status');
  await operator.editPolicy(`allow-kms --measurement ${old?.measurement}`);
  await expect(operator.allowApp()).rejects.toThrow('leak');
  const apps = { [APP.appId]: { ...operator.policy.apps[APP.appId], composeHashes: [APP.composeHash] } };
  writeFileSync(practice.policyFile, JSON.stringify({ ...operator.policy, apps }));
  expect(await operator.run('rotate --leaked --activate', 1)).toMatch(/allows the retired KMS d.*from before a leak/s);
});
