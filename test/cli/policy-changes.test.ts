import { spawnSync } from 'node:child_process';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import * as changes from '../../src/cli/policy/changes.js';
import { revoke } from '../../src/cli/policy/command.js';
import type { PolicyDocument } from '../../src/cli/policy/document.js';
import { editPolicies, loadPolicyFile } from '../../src/cli/policy/edit.js';
import { leaked } from '../../src/cli/policy/epochs.js';
import { activateRoot, registerRoot, revokeKms } from '../../src/cli/policy/kms-and-roots.js';
import { dstack } from '../support/bin/run-dstack.js';
import { scratch } from '../support/native/addon.js';

type Case = [string, (policy: PolicyDocument) => void];

const ID = 'ab'.repeat(20);
const hash = (n: number): string => `c${n}`.repeat(32);
const root = (n: number) => ({ caPubkey: `a${n}`.repeat(91), k256Pubkey: `02${hash(n)}` });
const withApp = (more = {}) => ({
  rootEpochs: [0, 1, 2, 3].map(root),
  currentRootEpoch: 1,
  apps: { [`0x${ID.toUpperCase()}`]: { composeHashes: [hash(0)], allowAnyDevice: true, currentAppEpoch: 1, ...more } },
});

async function filesWith(...policies: object[]) {
  const folder = await scratch();
  const paths = policies.map((_, at) => join(folder, `${at}.json`));
  for (const [at, path] of paths.entries()) writeFileSync(path, JSON.stringify(policies[at]));
  return { folder, paths, texts: () => paths.map((path) => readFileSync(path, 'utf8')) };
}

it("repeats no edit, and keeps the id's spelling", async () => {
  const { paths, texts } = await filesWith(withApp(), withApp());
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
    expect(await editPolicies([...paths, ...paths], change)).toContain(line);
    expect(await editPolicies(paths, change)).toEqual([]);
  }
  expect(new Set(texts()).size).toBe(1);
  expect(paths.map((path) => loadPolicyFile(path).apps().length)).toEqual([1, 1]);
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
  ['1.json: application', (policy) => changes.setAppEpoch(policy, ID, 2)],
  ['1.json: the file has a mistake', (policy) => changes.revokeKms(policy, hash(1))],
  ['must be later: for a new leak, give --to 2', (policy) => changes.markLeaked(policy, ID, 1)],
])('changes no file, and says "%s"', async (reason, change) => {
  const { paths, texts } = await filesWith(withApp(), { ...withApp({ currentAppEpoch: 3 }), kms: { typo: 1 } });
  const before = texts();
  await expect(editPolicies(paths, change)).rejects.toThrow(reason);
  expect(texts()).toEqual(before);
});

it.each([{ devices: [hash(2)] }, { allowAnyDevice: false }])('opens no device for KMSs under %j', async (kms) => {
  const { paths } = await filesWith({ kms });
  expect(await editPolicies(paths, (policy) => changes.allowKms(policy, hash(1)))).toHaveLength(1);
});

it('brings copies together, and activates no root about which they differ', async () => {
  const other = { ...withApp({ composeHashes: [], currentAppEpoch: 3 }), rootEpochs: [0, 1, 5].map(root) };
  const { paths, texts } = await filesWith(withApp(), other);
  const options = { policy: String(paths[0]), copy: paths.slice(1), json: true, appId: ID };
  const revoked = await revoke(undefined, options);
  expect(revoked.json).toMatchObject({ files: [{ written: true }, { written: false }] });
  for (const { text } of [revoked, await leaked(options)]) expect(text.join()).toContain('They lose mutual TLS');
  for (const text of texts()) expect(text).toMatch(/"currentAppEpoch": ?4/);
  await expect(activateRoot({ ...options, rootEpoch: 2 })).rejects.toThrow('different roots');
  await expect(revokeKms({ ...options, measurement: [hash(1)] })).rejects.toThrow('does not allow');
});

it('goes on after a killed command, and loses no concurrent edit', async () => {
  const { folder, paths } = await filesWith({}, {});
  const module = new URL('../../dist/src/cli/policy/edit.js', import.meta.url).href;
  const script = `import(process.argv[1]).then((edit) => edit.editPolicies(process.argv.slice(2), () => process.kill(process.pid, 'SIGKILL')))`;
  expect(spawnSync(process.execPath, ['-e', script, module, ...paths]).signal).toBe('SIGKILL');
  const allow = (n: number) =>
    editPolicies(n % 2 ? paths : paths.toReversed(), (policy) => changes.allowKms(policy, hash(n)));
  await Promise.all([1, 2, 3, 4].map(allow));
  for (const path of paths) expect(loadPolicyFile(path).get(['kms', 'mrAggregated'])).toHaveLength(4);
  expect(readdirSync(folder)).toEqual(['0.json', '1.json']);
});

it('has a command for each change', async () => {
  const { folder, paths, texts } = await filesWith(withApp({ rootEpoch: 0 }), withApp({ rootEpoch: 0 }));
  const file = join(folder, 'root.json');
  writeFileSync(file, '{"error": "refused"}');
  await expect(
    registerRoot(file, { policy: String(paths[0]), copy: paths.slice(1), json: true, rootEpoch: 4 }),
  ).rejects.toThrow('must have one');
  const keys = { ca_pubkey: root(4).caPubkey, k256_pubkey: root(4).k256Pubkey };
  writeFileSync(file, JSON.stringify({ ...keys, epochs: [{ epoch: 4, ...keys }] }));
  await expect(
    registerRoot(file, { policy: String(paths[0]), copy: paths.slice(1), json: true, rootEpoch: 0 }),
  ).rejects.toThrow('of root epoch 4');
  const policies = paths.flatMap((path, at) => [at === 0 ? '--policy' : '--copy', path]);
  for (const [line, ...words] of [
    ['+ osImages', 'allow-kms', '--measurement', hash(1), '--os-image', hash(2)],
    ['- kms.mrAggregated', 'revoke-kms', '--measurement', `0x${hash(1)}`],
    ['+ rootEpochs', 'register-root', file, '--root-epoch', '4', '--insecure-unverified'],
    ['- rootEpochs', 'withdraw-root', '--root-epoch', '4'],
    [`- apps.${ID}.rootEpoch 0`, 'move', '--all'],
    ['do not stay', 'activate-root', '--root-epoch', '2'],
    ['currentAppEpoch 2', 'app-epoch', '--app-id', ID, '--to', '2'],
  ]) {
    const { status, stdout, stderr } = await dstack(['policy', ...words, ...policies]);
    expect(status, stderr).toBe(0);
    expect(String(stdout)).toContain(line);
  }
  expect(new Set(texts()).size).toBe(1);
  expect(await dstack(['policy', 'withdraw-root', '--root-epoch', '4', ...policies])).toMatchObject({ status: 1 });
  expect(await dstack(['policy', 'move', ...policies])).toMatchObject({ status: 2 });
}, 180_000);
