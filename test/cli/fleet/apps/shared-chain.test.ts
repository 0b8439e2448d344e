// Two git copies of a fleet's folder under a Safe and a timelock, in order. The oracle is the key that a booting guest gets.
import { execFile } from 'node:child_process';
import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeEach, expect, it, vi } from 'vitest';
import { DSTACK } from '../../../support/bin/command.ts';
import { colleagueOf } from '../../../support/fleet/colleague.ts';
import { startFleetOnChain } from '../../../support/fleet/fleet-on-chain.ts';
import { requireProgram } from '../../../support/require-program.ts';

vi.setConfig({ testTimeout: 600_000 });
const fleet = await startFleetOnChain();
const { practice, node, governance, operator, workloads: mine, importFile, passTimelock } = fleet;
let colleague: ReturnType<typeof colleagueOf>;
beforeEach((context) => requireProgram(context, 'git'));
afterAll(() => colleague && rmSync(colleague.directory, { recursive: true }));

const importTheirs = (number: number) => governance.importFile(join(colleague.directory, `changes/${number}.json`));

async function unknownSubjects(): Promise<string[]> {
  const { findings } = JSON.parse(await operator.run('status --json', 1)) as { findings: Record<string, string>[] };
  return findings.flatMap(({ code, subject = '' }) => (code === 'UNKNOWN_ENTRY' ? [subject] : []));
}

it('fails the status for an OS image and a queued device of somebody else', async () => {
  await fleet.setUp();
  const [image, device] = ['0e'.repeat(32), '0d'.repeat(32)];
  const schedule = (name: string, value: string) =>
    governance.schedule(node.kms, `${name}AtEpochs(uint256,uint256,bytes32)`, 0n, 0n, `0x${value}`);
  const executeNow = (name: string, value: string) => schedule(name, value).then((execute) => execute());
  await executeNow('addOsImageHash', image);
  const addDevice = await schedule('addKmsDevice', device);
  const subjects = await unknownSubjects();
  expect(subjects).toEqual([image, device, expect.stringMatching(/^\w{64}$/)]);
  await operator.run(`status --without ${subjects.join(' --without 0x')}`);
  await addDevice();
  await executeNow('removeKmsDevice', device);
  await executeNow('removeOsImageHash', image);
  await operator.run('status');
});

it("fails the status while a colleague's version waits, and once it is allowed", async () => {
  await operator.run('allow web', 4);
  await importFile(3);
  await operator.run('allow web');
  colleague = colleagueOf(practice);
  const theirs = colleague.workloads;
  theirs.release('web', 2);
  expect(await theirs.run('allow web', 4)).toContain('Change 4: allow web#2');
  await importTheirs(4);
  const name = theirs.named('web#2');
  expect(await mine.run('status', 1)).toMatch(
    new RegExp(`${name} +queued.*about to allow ${name}.*operation 0x\\w+ waits in the timelock`, 's'),
  );
  mine.release('web', 3);
  expect(await mine.run('allow web', 4)).toContain('Change 4: allow web#2');
  await passTimelock('allow web', 4);
  await mine.run('allow web');
  await theirs.run('allow web', 4);
  await importTheirs(4);
  await theirs.run('allow web');
  await theirs.expectKey('web#2', 'a');
  expect(await unknownSubjects()).toEqual([theirs.identityOf('web#2').composeHash]);
});

it('revokes that version by its name, and no other', async () => {
  const theirs = colleague.workloads;
  await mine.run('revoke web@2', 2);
  expect(await mine.run(`revoke ${theirs.named('web#2')}`, 4)).toContain('This leaves web#1, web#2 as before.');
  await passTimelock('apply', 5);
  await theirs.expectRefusal('web#2', 'a');
  await mine.expectKey('web#2', 'a');
  await fleet.finish('apply');
  await mine.run('status');
});

it('tells the copy that has missed the revocation, and the signers', async () => {
  const theirs = colleague.workloads;
  // A folder from a backup does not know the version at all.
  mine.release('web', 2);
  expect(await mine.run('allow web', 1)).toContain(`${theirs.named('web#2')}, which was revoked`);
  expect(await theirs.run('allow web', 1)).toContain('web#2, which was revoked');
  await theirs.run('allow web --again web#2', 4);
  const words = [DSTACK, 'chain', 'check', '--explain', 'changes/5.json'];
  const { stdout } = await promisify(execFile)(process.execPath, words, { cwd: colleague.directory });
  expect(stdout).toMatch(/warning .*That compose hash was REVOKED in block \d+/);
});

it("revokes in a copy from before the application's first version", async () => {
  rmSync(join(colleague.directory, 'apps.json'));
  await colleague.operator.run('revoke shop', 2);
  const name = mine.named('web#1');
  expect(await colleague.operator.run(`revoke ${name}`, 4)).toContain(`revoke ${name}.`);
});

it('stops an old copy before it describes a machine, even while the newer KMS only waits', async () => {
  practice.addReplicas('c');
  expect(await operator.run('apply', 4)).toContain('Change 6: allow the KMS c.');
  await importFile(6);
  colleague.operator.edit(
    /$/,
    '\n[[replica]]\nname = "d"\nurl = "https://localhost:1"\nadmin = "https://localhost:2"\n',
  );
  expect(await colleague.operator.run('apply', 1)).toMatch(/may be an old copy.*which this folder does not know/s);
  expect(existsSync(join(colleague.directory, 'machines/d'))).toBe(false);
});
