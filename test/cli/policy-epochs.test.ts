import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, it } from 'vitest';
import type { CommandResult } from '../../src/cli/command-result.ts';
import { allow, listPolicy, revoke } from '../../src/cli/policy/command.ts';
import { leaked, move, stay } from '../../src/cli/policy/epochs.ts';
import { scratch } from '../support/native/addon.ts';
import { tokenHashOf } from '../../src/cli/shared/fleet-folder/records.ts';

const [A, B] = ['ab'.repeat(20), 'cd'.repeat(20)];
const hash = (n: number): string => `c${n}`.repeat(32);
const ROOTS = [0, 1].map((n) => ({ caPubkey: `a${n}`.repeat(91), k256Pubkey: `02${hash(n)}` }));
const said = async (result: Promise<CommandResult>): Promise<string> => (await result).text.join('\n');

async function policyWith(currentRootEpoch: number, a: object = {}, b: object = {}) {
  const policy = join(await scratch(), 'policy.json');
  const entry = { composeHashes: [hash(0)], allowAnyDevice: true };
  const apps = { [`0x${A.toUpperCase()}`]: { ...entry, ...a }, [B]: { ...entry, ...b } };
  writeFileSync(policy, JSON.stringify({ rootEpochs: ROOTS, currentRootEpoch, apps }));
  const text = (): string => readFileSync(policy, 'utf8');
  return { file: { policy, json: true, freshDisk: true }, text };
}

/** In this folder, only the name of a machine's token shows a leak. */
function hasMachineAfterLeak(folder: string, firstSafeEpoch: number): void {
  for (const name of ['secrets', 'machines/a']) mkdirSync(join(folder, name), { recursive: true });
  writeFileSync(join(folder, `secrets/admin-${firstSafeEpoch}.token`), 'token');
  writeFileSync(join(folder, 'machines/a/machine.json'), JSON.stringify({ tokenHash: tokenHashOf('token') }));
}

it.each([
  ['rootEpoch', stay],
  ['leak', leaked],
])('writes %s, and refuses unknown and malformed entries', async (field, command) => {
  const { file, text } = await policyWith(0, {}, { typo: 1 });
  const before = text();
  await expect(command({ ...file, appId: B })).rejects.toThrow('has a mistake');
  await expect(command({ ...file, appId: '00'.repeat(20) })).rejects.toThrow('has no application');
  await command({ ...file, appId: A, dryRun: true });
  expect(text()).toBe(before);
  await command({ ...file, appId: A });
  expect(text()).toContain(`"${field}"`);
});

it('lets all applications stay, once, and lists that', async () => {
  const { file } = await policyWith(0);
  const added = [A, B].map((id) => `apps.${id}.rootEpoch 0`);
  expect(await stay(file)).toMatchObject({ status: 0, json: { added } });
  expect((await stay(file)).json).toMatchObject({ written: false });
  expect(await said(listPolicy(file, true))).toMatch(/rootEpoch +0/);
});

it('does not guess the root after an activation, and changes a stay only by name', async () => {
  const { file } = await policyWith(1, {}, { rootEpoch: 1 });
  await expect(stay(file)).rejects.toThrow('give --root-epoch 0 if');
  await expect(stay({ ...file, rootEpoch: 2 })).rejects.toThrow('later than the current one');
  expect(await said(stay({ ...file, rootEpoch: 0 }))).toContain('`dstack kms epochs rollback --root-epoch 0`');
  expect((await stay({ ...file, appId: B, rootEpoch: 0 })).json).toMatchObject({ removed: [`apps.${B}.rootEpoch 1`] });
});

it('says which move ends the last stay', async () => {
  const { file, text } = await policyWith(1, { rootEpoch: 0 }, { rootEpoch: 0 });
  const first = await said(move({ ...file, appId: A }));
  expect(first).toContain('https://root-1.');
  expect(first).not.toContain('last stay');
  expect(await said(move({ ...file, appId: B }))).toMatch(/last stay on root epoch 0.*\n.*gateway/);
  expect((await move({ ...file, appId: B })).json).toMatchObject({ written: false });
  expect(text()).not.toContain('"rootEpoch"');
});

it('does not take a new app epoch for a remedy when the gateway has leaked', async () => {
  const { file, text } = await policyWith(0);
  writeFileSync(file.policy, JSON.stringify({ ...JSON.parse(text()), gatewayAppId: `0x${A.toUpperCase()}` }));
  await expect(leaked({ ...file, appId: A })).rejects.toThrow('this is the gateway');
  expect(text()).not.toContain('leak');
});

it('collects the versions of every leak, and allows none of them again', async () => {
  const { file } = await policyWith(0, { composeHashes: [`0x${hash(0).toUpperCase()}`, 'abcd'] });
  const app = { ...file, appId: A };
  await leaked(app);
  expect(await said(listPolicy(file, true))).toMatch(/leak.appEpoch +0\n +leak.composeHashes +c0/);
  await allow(undefined, { ...app, composeHash: hash(1) });
  await leaked(app);
  await expect(allow(undefined, { ...app, composeHash: hash(0) })).rejects.toThrow('had keys that leaked');
  expect((await listPolicy(file)).json).toMatchObject({
    apps: { [A]: { composeHashes: [], currentAppEpoch: 2, leak: { appEpoch: 1, composeHashes: [hash(0), hash(1)] } } },
    problems: [],
  });
});

it('takes the number of the last leak again only while no version is allowed, and then warns', async () => {
  const { file, text } = await policyWith(0);
  const app = { ...file, appId: A };
  await leaked({ ...app, to: 1 });
  // Users' policy services read this list.
  expect(JSON.parse(text()).apps[`0x${A.toUpperCase()}`].composeHashes).toEqual([]);
  await allow(undefined, { ...file, appId: B, composeHash: hash(2) });
  expect(await leaked({ ...app, to: 1 })).toMatchObject({ status: 0, json: { written: false } });
  const refusal = { code: 'REFUSED', message: expect.stringContaining('give --to 2') };
  await allow(undefined, { ...app, composeHash: hash(1) });
  await expect(leaked({ ...app, to: 1 })).rejects.toMatchObject(refusal);
  await revoke(undefined, { ...app, composeHash: hash(1) });
  expect((await leaked({ ...app, to: 1 })).text.at(-1)).toMatch(/^Warning: .* give --to 2\.$/);
  expect(await leaked({ ...app, to: 2 })).toMatchObject({ status: 0, json: { written: true } });
});

it.each([
  [0, [A, B]],
  [1, [A]],
])('lets the gateway stay too, unless the roots before epoch %i have leaked', async (firstSafe, staying) => {
  const { file, text } = await policyWith(1);
  writeFileSync(file.policy, JSON.stringify({ ...JSON.parse(text()), gatewayAppId: `0x${B}` }));
  hasMachineAfterLeak(dirname(file.policy), firstSafe);
  const { json } = await stay({ ...file, appId: A, rootEpoch: 0 });
  expect(json).toMatchObject({ added: staying.map((id) => `apps.${id}.rootEpoch 0`) });
});

it.each([
  [1, { rootEpoch: 0 }, 1, /needs kms_urls like https:\/\/root-1\./],
  [1, {}, -1, /needs kms_urls like https:\/\/root-1\./],
  [1, {}, 0, /a dstack guest does not boot/],
  [0, {}, 1, /no keys before its activation/],
  [1, { rootEpoch: 0 }, 0, /existing application \w+\.$/],
])('says what a guest needs under root %i with %j and pin %i', async (current, entry, pin, note) => {
  const { file } = await policyWith(current, entry, { rootEpoch: 0 });
  const compose = join(dirname(file.policy), 'app-compose.json');
  const manifest = { manifest_version: 2, name: 'a', runner: 'docker-compose', key_provider: 'kms' };
  writeFileSync(compose, JSON.stringify({ ...manifest, key_provider_id: ROOTS[pin]?.caPubkey }));
  expect(await said(allow(compose, { ...file, appId: A, dryRun: true }))).toMatch(note);
  mkdirSync(join(file.policy, '../secrets'));
  writeFileSync(join(file.policy, '../secrets/admin-1.token'), 'of no machine');
  expect(await said(allow(compose, { ...file, appId: A, dryRun: true }))).toMatch(note);
  hasMachineAfterLeak(dirname(file.policy), 1);
  const outcome = await said(allow(compose, { ...file, appId: A })).catch(String);
  expect(outcome).toMatch(pin === 0 ? /epoch 0, which has leaked.*nothing was changed/ : note);
});

it('does not move an application past a root that its guests may pin', async () => {
  const { file, text } = await policyWith(2, { rootEpoch: 0 });
  const third = { caPubkey: 'a2'.repeat(91), k256Pubkey: `02${hash(2)}` };
  writeFileSync(file.policy, JSON.stringify({ ...JSON.parse(text()), rootEpochs: [...ROOTS, third] }));
  await expect(move({ ...file, appId: A })).rejects.toThrow('which of the later roots');
  await stay({ ...file, appId: A, rootEpoch: 2 });
  expect((await move({ ...file, appId: A })).json).toMatchObject({ written: true });
});

it('marks no leak in a file that can have no app epoch', async () => {
  const { file, text } = await policyWith(0);
  writeFileSync(file.policy, JSON.stringify({ ...JSON.parse(text()), rootEpochs: [] }));
  await expect(leaked({ ...file, appId: A })).rejects.toThrow('needs the root in rootEpochs');
});
