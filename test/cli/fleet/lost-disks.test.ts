// One fleet, in order, whose disks fill up and are lost.
import { execFile } from 'node:child_process';
import { globSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, expect, it, onTestFinished, vi } from 'vitest';
import { DSTACK } from '../../support/bin/command.ts';
import { dstack } from '../../support/bin/run-dstack.ts';
import { Operator } from '../../support/fleet/operator.ts';
import { startPractice } from '../../support/fleet/practice.ts';
import { keepGrowth, recordReleases } from '../../support/kms/record-releases.ts';

vi.setConfig({ testTimeout: 300_000 });
const practice = await startPractice();
afterAll(() => practice.close());
const operator = new Operator(practice);
const newest = (pattern: string): string => String(globSync(join(practice.directory, pattern)).toSorted().at(-1));
const jsonOf = (pattern: string) => JSON.parse(readFileSync(newest(pattern), 'utf8'));
let key = '';

it('gets the keys out of the only replica when its disk is full, and rotates without it', async () => {
  operator.edit('[settings.core]', '[settings.core]\naudit.segment_mib = 1');
  practice.addReplicas('a', 'b');
  await operator.run('apply', 4);
  await practice.deploy('a');
  await operator.run('apply', 4);
  await operator.allowApp();
  key = await operator.key(operator.portOf('a'));
  expect(key).toMatch(/^[0-9a-f]{64}$/);
  await practice.stop('a');
  // A folder in its place keeps the next file from being allocated, as a full disk does.
  const keys = newest('disks/a/*/keys');
  rmSync(join(keys, 'audit/next'), { force: true });
  mkdirSync(join(keys, 'audit/next'));
  await recordReleases(keys, 1_500);
  await practice.deploy('a', 'b');
  await expect.poll(() => operator.key(operator.portOf('a')), { timeout: 60_000 }).toContain('audit log');
  expect(await operator.run('status', 1)).toMatch(/a +not ready/);

  expect(await operator.run('apply', 1)).toMatch(/Joining b to a.*not in order.*replace a or enlarge/s);
  expect(await operator.key(operator.portOf('b'))).toBe(key);
  expect(await operator.run('rotate --without a', 4)).toMatch(/Give every holder.*a was left out/s);
});

it('comes back from the loss of all disks by the steps of the recovery guide', async () => {
  for (const name of ['a', 'b']) await practice.wipe(name);
  await practice.deploy('a', 'b');
  expect(await operator.run('apply', 4)).toMatch(/restore a backup.*Waiting for 2 holders/s);
  const address = `localhost:${operator.portOf('b')}`;
  for (const [holder, expected] of Object.entries({ alice: 1, bob: 0 })) {
    const options = {
      '--identity': newest(`holders/${holder}.key`),
      '--expected-root': jsonOf('roots/*.json').k256_pubkey,
      '--measurement': jsonOf('machines/b/machine.json').measurement,
      '--collateral': newest('collateral.json'),
      '--root': newest('tdx-root.pem'),
    };
    const { status, stdout, stderr } = await dstack([
      'kms',
      'restore',
      address,
      '--domain',
      'localhost',
      '--backup',
      newest('backups/*/backup.json'),
      ...Object.entries(options).flat(),
    ]);
    expect(status, stdout + stderr).toBe(expected);
  }
  expect(await dstack(['kms', 'finish', address])).toMatchObject({ status: 0 });
  await operator.run('apply');
  expect(await operator.key(operator.portOf('a'))).toBe(key);
  expect(await operator.run('backup')).toContain('The audit logs are verified');
});

it('warns of a disk that fills, stops nothing, and names commands that make room', async () => {
  await practice.stop('a');
  const keys = newest('disks/a/*/keys');
  await recordReleases(keys, 1_500, 'ab'.repeat(20));
  keepGrowth(keys, 1e13);
  await practice.deploy('a');
  expect(await operator.run('apply')).toContain('Warning: a: its audit log grows');
  const said = await operator.run('status', 1);
  expect(said).toMatch(/not known when .* disk of b\..*fills its disk within a day.*retention of 400 days/s);
  const env = { ...process.env, DSTACK_KMS_ADMIN_TOKEN: readFileSync(newest('secrets/admin-*.token'), 'utf8').trim() };
  for (const command of /run `dstack (.+?)`\. Copy .+? Then run `dstack (.+?)`/.exec(said)?.slice(1) ?? [])
    await promisify(execFile)(process.execPath, [DSTACK, ...command.split(' ')], { cwd: practice.directory, env });
  expect(globSync(join(keys, 'audit/audit-*'))).toHaveLength(1);
});

it("asks for a backup for today's holders, and takes no folder of another name for the last one", async () => {
  mkdirSync(join(practice.directory, 'backups/old'));
  onTestFinished(() => rmSync(join(practice.directory, 'backups/old'), { recursive: true }));
  writeFileSync(join(practice.directory, 'backups/old/backup.json'), '');
  expect((await operator.start('status')).text).not.toMatch(/has no backup|last backup is/);
  operator.edit('"alice"', '"carol"');
  onTestFinished(() => operator.edit('"carol"', '"alice"'));
  expect(await operator.run('status', 1)).toContain('is for other holders');
});

it('asks for another backup when one digit of the last has changed', async () => {
  const { ciphertext, ...rest } = jsonOf('backups/*/backup.json');
  const changed = `${ciphertext[0] === '0' ? 1 : 0}${ciphertext.slice(1)}`;
  writeFileSync(newest('backups/*/backup.json'), JSON.stringify({ ...rest, ciphertext: changed }));
  expect(await operator.run('status', 1)).toMatch(
    /last backup is for other holders, or is damaged.*Next: dstack fleet backup/s,
  );
});
