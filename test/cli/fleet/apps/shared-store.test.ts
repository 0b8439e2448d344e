// Two git copies of a fleet's folder under one policy file, in order. The oracle is the key that a booting guest gets.
import { cpSync, existsSync, globSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { afterAll, beforeEach, expect, it, vi } from 'vitest';
import { lastBackup } from '../../../../src/cli/fleet/folder/backups.ts';
import { readMachines } from '../../../../src/cli/fleet/folder/machines.ts';
import { FolderProofs } from '../../../../src/cli/fleet/policy/folder-proofs.ts';
import { readFleetFile } from '../../../../src/cli/shared/fleet-file/fleet-file.ts';
import { colleagueOf } from '../../../support/fleet/colleague.ts';
import { Operator } from '../../../support/fleet/operator.ts';
import { startPractice } from '../../../support/fleet/practice.ts';
import { Workloads } from '../../../support/fleet/workloads.ts';
import { requireProgram } from '../../../support/require-program.ts';

vi.setConfig({ testTimeout: 600_000 });
const practice = await startPractice('new file');
const operator = new Operator(practice);
const mine = new Workloads(operator);
let colleague: ReturnType<typeof colleagueOf>;
beforeEach((context) => requireProgram(context, 'git'));
afterAll(async () => {
  await practice.close();
  if (colleague) rmSync(colleague.directory, { recursive: true });
});

const at = (...names: string[]): string => join(practice.directory, ...names);
const measurements = (): unknown[] => readMachines(practice).map(({ measurement }) => measurement);

/** Leaves the request in the folder and the policy as it was, whether or not the kill comes before the edit. */
async function interruptAllow(): Promise<void> {
  await operator.start('allow web', (line) => line.startsWith('Changing the policy'));
  const { apps } = JSON.parse(readFileSync(at('apps.json'), 'utf8'));
  const version = Object.assign(apps.web.versions.at(-1), { request: { to: 'allow', after: 0 }, wasAllowed: false });
  writeFileSync(at('apps.json'), JSON.stringify({ version: 1, apps }));
  const isListed = operator.policy.apps[apps.web.id].composeHashes.includes(version.composeHash);
  if (isListed) await operator.editPolicy(`revoke --app-id ${apps.web.id} --compose-hash ${version.composeHash}`);
}

/** Returns the key that is withdrawn. */
async function replaceHolder(): Promise<string> {
  const [withdrawn = ''] = /age1\w+/.exec(readFileSync(practice.fleetFile, 'utf8')) ?? [];
  const identity = await generateX25519Identity();
  writeFileSync(at('holders/alice.key'), `${identity}\n`);
  operator.edit(withdrawn, await identityToRecipient(identity));
  return withdrawn;
}

it('describes a machine again that has no keys and differs from the file, and gives it no root', async () => {
  operator.edit('"policy.json"', `"${practice.policyFile}"`);
  practice.addReplicas('a', 'b');
  mine.add('web');
  await operator.run('apply', 4);
  await practice.deploy('a');
  const [before, withdrawn] = [measurements(), await replaceHolder()];
  expect(await operator.run('apply', 1)).toMatch(/a has no keys yet.*remove the KMS a.*delete that VM/s);
  expect(globSync(at('{roots/*,disks/**/root-k256.key}'))).toEqual([]);
  expect(operator.policy.kms.mrAggregated).toEqual(measurements());
  expect(measurements()).not.toEqual(before);

  await practice.wipe('a');
  await practice.deploy('a');
  await operator.run('apply', 4);
  await practice.deploy('b');
  await operator.run('apply');
  const backups = globSync(at('backups/*/backup.json')).map((file) => readFileSync(file, 'utf8'));
  expect(backups).toEqual([expect.not.stringContaining(withdrawn)]);
  await mine.run('allow web');
  colleague = colleagueOf(practice);
});

it("revokes a colleague's version by its name, and no other", async () => {
  const theirs = colleague.workloads;
  theirs.release('web', 2);
  await theirs.run('allow web');
  const bad = theirs.named('web#2');
  expect(await mine.run('status', 1)).toContain(`the policy allows ${bad}, which this folder does not account for`);
  await mine.run(`status --without ${theirs.identityOf('web#2').composeHash}`);
  mine.release('web', 3);
  expect(await mine.run('allow web')).toContain(`Warning: the policy allows ${bad}`);

  await mine.run('revoke web@2', 2);
  await theirs.expectKey('web#2', 'a');
  expect(await mine.run(`revoke ${bad}`)).toContain('This leaves web#1, web#2 as before.');
  await theirs.expectRefusal('web#2', 'a');
  await mine.expectKey('web#2', 'a');
  await mine.run('status');
  expect(await theirs.run('allow web', 1)).toContain('web#2, which was revoked');
});

it('refuses a name that two versions have', async () => {
  const { appId, composeHash } = mine.identityOf('web#2');
  const twin = { appId, composeHash: composeHash.slice(0, 12).padEnd(64, '0') };
  await operator.editPolicy(`allow --app-id ${appId} --compose-hash ${twin.composeHash}`);
  const { policy } = operator;
  expect(await operator.run(mine.named('revoke web#2'), 1)).toMatch(/means several versions.*web@\w{64}.*web@\w{64}/s);
  expect(operator.policy).toEqual(policy);
  await mine.run(`revoke web@${twin.composeHash}`);
  await mine.expectRefusal(twin, 'a');
  await mine.expectKey('web#2', 'a');
});

it('fails the status for a revoked version that is back, and for an OS image of somebody else', async () => {
  const { appId, composeHash } = mine.identityOf('web#1');
  await mine.run('revoke web#1');
  await operator.editPolicy(`allow --app-id ${appId} --compose-hash ${composeHash}`);
  await operator.editPolicy(`allow --os-image ${'0e'.repeat(32)}`);
  const { text } = await operator.start('status --json');
  const unknown = [composeHash, '0e'.repeat(32)].map((subject) => ({ code: 'UNKNOWN_ENTRY', subject }));
  expect(JSON.parse(text).findings).toMatchObject(unknown);
  await mine.run('revoke web#1');
  await operator.editPolicy(`revoke --os-image ${'0e'.repeat(32)}`);
});

it('finishes no interrupted request for a version that was revoked since', async () => {
  mine.release('web', 4);
  await interruptAllow();
  const { appId, composeHash } = mine.identityOf('web#3');
  for (const verb of ['allow', 'revoke'])
    await operator.editPolicy(`${verb} --app-id ${appId} --compose-hash ${composeHash}`);
  await mine.run('apply');
  await mine.expectRefusal('web#3', 'a');
  expect(await mine.run('status', 1)).toContain('allow web#3 is not finished. Run `dstack fleet allow web`');
  await mine.run('allow web');
  await mine.expectKey('web#3', 'a');
  await mine.run('revoke web#3');
});

it('finishes no interrupted request for a version that a copy has revoked, which was not pulled', async () => {
  mine.release('web', 5);
  await interruptAllow();
  cpSync(at('apps.json'), join(colleague.directory, 'apps.json'));
  await colleague.workloads.run(mine.named('revoke web#4'));
  mine.add('shop');
  for (const command of ['apply', 'allow shop']) await mine.run(command);
  await mine.expectKey('shop#1', 'a');
  await mine.expectRefusal('web#4', 'a');
  await mine.run('revoke web#4');
  await mine.run('status');
});

it("revokes in a copy from before the application's first version", async () => {
  expect(await colleague.operator.run('revoke shop')).toContain('Revoked shop.');
  await mine.expectRefusal('shop#1', 'a');
});

it('stops an old copy before it describes a machine', async () => {
  practice.addReplicas('c');
  await operator.run('apply', 4);
  await practice.deploy('c');
  colleague.operator.edit(
    /$/,
    '\n[[replica]]\nname = "d"\nurl = "https://localhost:1"\nadmin = "https://localhost:2"\n',
  );
  const { policy } = operator;
  expect(await colleague.operator.run('apply', 1)).toMatch(/may be an old copy.*which this folder does not know/s);
  expect([existsSync(join(colleague.directory, 'machines/d')), operator.policy]).toEqual([false, policy]);
});

it('proves a version to a signer in a recovered folder, when the maker of its root is retired', async () => {
  practice.removeReplicas('a');
  await operator.run('apply');
  await operator.run('backup');
  const { composeHash } = mine.identityOf('web#2');
  renameSync(String(globSync(at('backups/*')).toSorted().at(-1)), at('saved'));
  for (const name of ['machines', 'retired', 'roots', 'apps', 'apps.json']) rmSync(at(name), { recursive: true });
  await operator.run('recover saved --identity holders/bob.key --identity holders/alice.key');
  const proofs = new FolderProofs(readFleetFile(practice.fleetFile));
  expect(await proofs.version('web', composeHash)).toMatchObject({ name: mine.named('web#2') });
});

it('makes a good backup when it retires replicas that still run with a withdrawn holder', async () => {
  const withdrawn = await replaceHolder();
  practice.addReplicas('e', 'f');
  await operator.run('apply', 4);
  await practice.deploy('e', 'f');
  await operator.run('apply', 4);
  practice.removeReplicas('b', 'c');
  await operator.run('apply');
  expect(await operator.run('backup')).toContain('Give every holder a copy');
  expect(readFileSync(String(lastBackup(practice)), 'utf8')).not.toContain(withdrawn);
});
