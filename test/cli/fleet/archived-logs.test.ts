import { globSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { dstack } from '../../support/bin/run-dstack.js';
import { APP, Operator } from '../../support/fleet/operator.js';
import { startPractice } from '../../support/fleet/practice.js';
import { FIRST_FILE } from '../../support/kms/audit-files.js';
import { recordReleases } from '../../support/kms/record-releases.js';

it('backs up, retires and bars a version after its archived record has left', { timeout: 300_000 }, async () => {
  const practice = await startPractice();
  onTestFinished(() => practice.close());
  const operator = new Operator(practice);
  const path = (name: string): string => join(practice.directory, name);
  operator.edit('[settings.core]', '[settings.core]\naudit.segment_mib = 1');
  practice.addReplicas('b', 'a', 'c');
  for (const names of [['b'], ['a', 'c']]) {
    await operator.run('apply', 4);
    await practice.deploy(...names);
  }
  await operator.run('apply');
  await operator.allowApp();
  await expect.poll(() => operator.key(operator.portOf('a')), { timeout: 60_000 }).toMatch(/^[0-9a-f]{64}$/);
  await practice.stop('a');
  await recordReleases(String(globSync(path('disks/a/*/keys'))[0]), 1_500);
  await practice.deploy('a');
  await operator.run('backup');
  await operator.administer('a', 'acknowledge --archived audit/a');
  rmSync(path(`audit/a/${FIRST_FILE}`));
  writeFileSync(path('audit/notes.txt'), 'The first file of a is on tape.');

  const { status, stdout, stderr } = await dstack(['fleet', 'backup', '--file', practice.fleetFile]);
  expect(status, stderr).toBe(0);
  expect(stderr).toMatch(/a, root epoch 0: verified records \d+ to \d+ now, and 1 to \d+ earlier/);
  expect(stdout).not.toContain('verified records');
  expect(await dstack(['audit', 'verify', path('audit/a'), '--partial'])).toMatchObject({ status: 0 });
  practice.removeReplicas('a');
  expect(await operator.run('apply')).toContain('Retiring a');

  await operator.editPolicy(`allow --app-id ${APP.appId} --compose-hash ${'7'.repeat(64)}`);
  await operator.editPolicy(`revoke --app-id ${APP.appId} --compose-hash ${APP.composeHash}`);
  expect(JSON.stringify(operator.policy)).not.toContain(APP.composeHash);
  expect(await operator.run(`rotate --leaked --app ${APP.appId} --to 1`)).not.toContain('never read');
  expect(JSON.stringify(operator.policy)).toContain(APP.composeHash);
});
