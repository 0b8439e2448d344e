import { spawnSync } from 'node:child_process';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import * as changes from '../../src/cli/policy/changes.ts';
import { revoke } from '../../src/cli/policy/command.ts';
import type { PolicyDocument } from '../../src/cli/policy/document.ts';
import { changedLines, editPolicy, loadPolicyFile } from '../../src/cli/policy/edit.ts';
import { leaked } from '../../src/cli/policy/epochs.ts';
import { registerRoot, revokeKms } from '../../src/cli/policy/kms-and-roots.ts';
import { dstack } from '../support/bin/run-dstack.ts';
import { scratch } from '../support/native/addon.ts';

type Case = [string, (policy: PolicyDocument) => void];

const ID = 'ab'.repeat(20);
const hash = (n: number): string => `c${n}`.repeat(32);
const root = (n: number) => ({ caPubkey: `a${n}`.repeat(91), k256Pubkey: `02${hash(n)}` });
const withApp = (more = {}) => ({
  rootEpochs: [0, 1, 2, 3].map(root),
  currentRootEpoch: 1,
  apps: { [`0x${ID.toUpperCase()}`]: { composeHashes: [hash(0)], allowAnyDevice: true, currentAppEpoch: 1, ...more } },
});

async function fileWith(content: object) {
  const folder = await scratch();
  const policy = join(folder, 'policy.json');
  writeFileSync(policy, JSON.stringify(content));
  return { folder, path: policy, text: () => readFileSync(policy, 'utf8') };
}

it("repeats no edit, and keeps the id's spelling", async () => {
  const { path } = await fileWith(withApp());
  const steps: Case[] = [
    ['+ kms.allowAnyDevice true', (policy) => changes.allowKms(policy, hash(1), hash(2))],
    [`- kms.mrAggregated ${hash(1)}`, (policy) => changes.revokeKms(policy, hash(1))],
    [`+ rootEpochs ${JSON.stringify(root(4))}`, (policy) => changes.registerRoot(policy, 4, root(4))],
    [`- rootEpochs ${JSON.stringify(root(4))}`, (policy) => changes.withdrawRoot(policy, 4)],
    [`+ apps.${ID}.rootEpoch 1`, (policy) => changes.stayAll(policy)],
    ['+ currentRootEpoch 2', (policy) => changes.activateRoot(policy, 2)],
    [`- apps.${ID}.rootEpoch 1`, changes.endStays],
    [`+ apps.${ID}.currentAppEpoch 2`, (policy) => changes.setAppEpoch(policy, ID, 2)],
    [`+ apps.${ID}.leak.appEpoch 2`, (policy) => changes.markLeaked(policy, ID, 3)],
  ];
  for (const [line, change] of steps) {
    expect(changedLines(await editPolicy(path, change))).toContain(line);
    expect(changedLines(await editPolicy(path, change))).toEqual([]);
  }
  expect(loadPolicyFile(path).apps()).toHaveLength(1);
});

it.each<Case>([
  ['with other keys', (policy) => changes.registerRoot(policy, 2, root(5))],
  ['4 must be registered first', (policy) => changes.registerRoot(policy, 5, root(5))],
  ['registered as root epoch 0', (policy) => changes.registerRoot(policy, 4, root(0))],
  ['would add a mistake', (policy) => changes.registerRoot(policy, 4, { caPubkey: '', k256Pubkey: 'z' })],
  ['was activated', (policy) => changes.withdrawRoot(policy, 1)],
  ['3 must be withdrawn first', (policy) => changes.withdrawRoot(policy, 2)],
  ['is not registered', (policy) => changes.activateRoot(policy, 4)],
  ['do not go back', (policy) => changes.activateRoot(policy, 0)],
  ['application', (policy) => changes.setAppEpoch(policy, ID, 2)],
  ['the file has a mistake', (policy) => changes.revokeKms(policy, hash(1))],
  ['must be later: for a new leak, give --to 4', (policy) => changes.markLeaked(policy, ID, 3)],
])('changes no file, and says "%s"', async (reason, change) => {
  const { path, text } = await fileWith({ ...withApp({ currentAppEpoch: 3 }), kms: { typo: 1 } });
  const before = text();
  await expect(editPolicy(path, change)).rejects.toThrow(reason);
  expect(text()).toEqual(before);
});

it.each([{ devices: [hash(2)] }, { allowAnyDevice: false }])('opens no device for KMSs under %j', async (kms) => {
  const { path } = await fileWith({ kms });
  expect(changedLines(await editPolicy(path, (policy) => changes.allowKms(policy, hash(1))))).toHaveLength(1);
});

it('says what a revocation and a leak do to running instances, and revokes no KMS that is not allowed', async () => {
  const options = { policy: (await fileWith(withApp())).path, json: true, appId: ID };
  for (const { text } of [await revoke(undefined, options), await leaked(options)])
    expect(text.join()).toContain('They lose mutual TLS');
  await expect(revokeKms({ ...options, measurement: [hash(1)] })).rejects.toThrow('does not allow');
});

it('goes on after a killed command, and loses no concurrent edit', async () => {
  const { folder, path } = await fileWith({});
  const module = new URL('../../dist/src/cli/policy/edit.js', import.meta.url).href;
  const script = `import(process.argv[1]).then((edit) => edit.editPolicy(process.argv[2], () => process.kill(process.pid, 'SIGKILL')))`;
  expect(spawnSync(process.execPath, ['-e', script, module, path]).signal).toBe('SIGKILL');
  const allow = (n: number) => editPolicy(path, (policy) => changes.allowKms(policy, hash(n)));
  await Promise.all([1, 2, 3, 4].map(allow));
  expect(loadPolicyFile(path).get(['kms', 'mrAggregated'])).toHaveLength(4);
  expect(readdirSync(folder)).toEqual(['policy.json']);
});

it('has a command for each change', async () => {
  const { folder, path } = await fileWith(withApp({ rootEpoch: 0 }));
  const file = join(folder, 'root.json');
  writeFileSync(file, '{"error": "refused"}');
  await expect(registerRoot(file, { policy: path, json: true, rootEpoch: 4 })).rejects.toThrow('must have one');
  const keys = { ca_pubkey: root(4).caPubkey, k256_pubkey: root(4).k256Pubkey };
  writeFileSync(file, JSON.stringify({ ...keys, epochs: [{ epoch: 4, ...keys }] }));
  await expect(registerRoot(file, { policy: path, json: true, rootEpoch: 0 })).rejects.toThrow('of root epoch 4');
  const policies = ['--policy', path];
  for (const [line, ...words] of [
    ['+ osImages', 'allow-kms', '--measurement', hash(1), '--os-image', hash(2)],
    ['- kms.mrAggregated', 'revoke-kms', '--measurement', `0x${hash(1)}`],
    ['+ rootEpochs', 'register-root', file, '--root-epoch', '4', '--insecure-unverified'],
    ['- rootEpochs', 'withdraw-root', '--root-epoch', '4'],
    [`- apps.${ID}.rootEpoch 0`, 'move', '--all', '--fresh-disk'],
    ['do not stay', 'activate-root', '--root-epoch', '2', '--fresh-disk'],
    ['currentAppEpoch 2', 'app-epoch', '--app-id', ID, '--to', '2', '--fresh-disk'],
  ]) {
    const { status, stdout, stderr } = await dstack(['policy', ...words, ...policies]);
    expect(status, stderr).toBe(0);
    expect(String(stdout)).toContain(line);
  }
  expect(await dstack(['policy', 'withdraw-root', '--root-epoch', '4', ...policies])).toMatchObject({ status: 1 });
  expect(await dstack(['policy', 'move', ...policies])).toMatchObject({ status: 2 });
}, 180_000);
