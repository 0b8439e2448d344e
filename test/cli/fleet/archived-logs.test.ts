import { cpSync, existsSync, globSync, readFileSync, renameSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { dstack } from '../../support/bin/run-dstack.ts';
import { APP, Operator } from '../../support/fleet/operator.ts';
import { startPractice } from '../../support/fleet/practice.ts';
import { FIRST_FILE } from '../../support/kms/audit-files.ts';
import { recordReleases } from '../../support/kms/record-releases.ts';

/** Only the first file of the log of a shows the version of APP, which the policy has revoked. */
async function fleetWithOldRecord(releases: number) {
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
  await recordReleases(String(globSync(path('disks/a/*/keys'))[0]), releases);
  await practice.deploy('a');
  await operator.editPolicy(`allow --app-id ${APP.appId} --compose-hash ${'7'.repeat(64)}`);
  await operator.editPolicy(`revoke --app-id ${APP.appId} --compose-hash ${APP.composeHash}`);
  expect(JSON.stringify(operator.policy)).not.toContain(APP.composeHash);
  await operator.run('backup');
  const json = async (command: string) => {
    const { status, stdout, stderr } = await dstack([
      'fleet',
      ...command.split(' '),
      '--json',
      '--file',
      practice.fleetFile,
    ]);
    expect(status, stderr).toBe(0);
    return JSON.parse(String(stdout));
  };
  return { practice, operator, path, json };
}

const GAP = {
  done: true,
  findings: [{ code: 'LOG_INCOMPLETE', subject: 'a', text: expect.stringContaining('copy them into') }],
};
const LEAK = `rotate --leaked --app ${APP.appId} --to 1`;
const UNCHECKED = `unchecked-leak-${APP.appId}.json`;

it('bars a version whose record was archived elsewhere, and reports the gap', { timeout: 300_000 }, async () => {
  const { practice, operator, path, json } = await fleetWithOldRecord(4_000);
  renameSync(path('audit/a'), path('tape'));
  await operator.administer('a', 'acknowledge --archived tape');
  practice.removeReplicas('a');
  expect(await json('apply')).toMatchObject(GAP);
  expect(await json(LEAK)).toMatchObject(GAP);
  expect(JSON.stringify(operator.policy)).toContain(APP.composeHash);

  expect(await operator.run('status', 1)).toContain(`delete ${path(UNCHECKED)}`);

  cpSync(path(`tape/${FIRST_FILE}`), path(`audit/a/returned/${FIRST_FILE}`));
  expect(await json('backup')).toMatchObject(GAP);
  expect(existsSync(path(`audit/a/${FIRST_FILE}`)), 'a file before a hole').toBe(false);
  cpSync(path(`tape/${FIRST_FILE}`), path(`audit/a/${FIRST_FILE}`));
  expect(await json('backup')).toMatchObject(GAP);
  cpSync(path('tape'), path('audit/a/returned'), { recursive: true });
  truncateSync(path(`audit/a/${FIRST_FILE}`), 5_000);
  const last = String(globSync(path('audit/a/audit-*')).toSorted().at(-1));
  const saved = readFileSync(last, 'utf8');
  expect(await json('backup')).toMatchObject({ findings: [] });
  expect(readFileSync(last, 'utf8')).toBe(saved);
  expect(await json(LEAK)).toMatchObject({ findings: [] });

  // The archive has only the beginning of the last file.
  cpSync(path(`tape/${basename(last)}`), last);
  expect(await operator.run('status', 3)).toMatch(
    /records of the log of a are not known.*Not everything could be checked/s,
  );
  expect(await operator.run('status --without a')).toContain('records of the log of a are not known');
});

it('backs up, retires and bars a version after its archived record has left', { timeout: 300_000 }, async () => {
  const { practice, operator, path, json } = await fleetWithOldRecord(1_500);
  await operator.administer('a', 'acknowledge --archived audit/a');
  renameSync(path(`audit/a/${FIRST_FILE}`), path('tape'));
  rmSync(path('audit/a/summary'));
  const partial = await json('backup');
  expect(partial).toMatchObject(GAP);
  expect(partial.text.join()).not.toContain('The audit logs are verified');
  expect(readFileSync(path('audit/a/callers.json'), 'utf8')).toContain(APP.composeHash);
  renameSync(path('tape'), path(`audit/a/${FIRST_FILE}`));
  expect(await json('backup')).toMatchObject({ findings: [] });

  rmSync(path(`audit/a/${FIRST_FILE}`));
  // From here on only the summary knows the version, and a damaged list stops nothing.
  writeFileSync(path('audit/a/callers.json'), '{');
  writeFileSync(path('audit/notes.txt'), 'The first file of a is on tape.');

  const { status, stdout, stderr } = await dstack(['fleet', 'backup', '--file', practice.fleetFile]);
  expect(status, stderr).toBe(0);
  expect(stderr).toMatch(/a, root epoch 0: verified records \d+ to \d+ now, and 1 to \d+ earlier/);
  expect(stdout).not.toContain('verified records');
  expect(await dstack(['audit', 'verify', path('audit/a'), '--partial'])).toMatchObject({ status: 0 });
  practice.removeReplicas('a');
  expect(await operator.run('apply')).toContain('Retiring a');

  expect(await json(LEAK)).toMatchObject({ findings: [] });
  expect(JSON.stringify(operator.policy)).toContain(APP.composeHash);
});

it('reports a version that a mark has missed, once its record is back', { timeout: 300_000 }, async () => {
  const { practice, operator, path, json } = await fleetWithOldRecord(1_500);
  practice.removeReplicas('a');
  await operator.run('apply');
  const file = path(`audit/a/${FIRST_FILE}`);
  const archived = readFileSync(file);
  for (const lost of [file, path('audit/a/summary')]) rmSync(lost);
  expect(await json(LEAK)).toMatchObject(GAP);
  await operator.allowApp();
  writeFileSync(file, archived.subarray(0, archived.indexOf(APP.composeHash)));
  expect(await json('backup')).toMatchObject(GAP);
  expect(await operator.run('status', 1)).toContain('some records of the log of a are not known');

  writeFileSync(file, archived);
  expect(await json('backup')).toMatchObject({ findings: [] });
  const remedy = `rotate --leaked --app ${APP.appId} --to 2`;
  const report = await operator.run('status', 1);
  expect(report).toContain(`PROBLEM: Version ${APP.composeHash}`);
  expect(report).toContain(`Next: dstack fleet ${remedy}`);
  await operator.run(remedy);
  expect(await operator.run('status')).not.toContain('some records');
});

it('fails the status after each leak that follows a lost disk, until the operator has checked', async () => {
  const { practice, operator, path, json } = await fleetWithOldRecord(1);
  // Only the saved log shows the loss of c, as for a machine of 0.4. Only its second join shows that of d.
  rmSync(path('machines/c/set-up'));
  practice.addReplicas('d');
  await operator.run('apply', 4);
  await practice.deploy('d');
  await operator.run('apply');
  for (const name of ['c', 'd']) await practice.wipe(name);
  await practice.deploy('c', 'd');
  await operator.run('apply');
  await practice.stop('a');
  practice.removeReplicas('a');
  await operator.run('apply --without a');
  const codes = async () => (await operator.start('status --json')).text;
  for (const to of [1, 2]) {
    expect(await codes()).not.toContain('VERSIONS_UNKNOWN');
    await json(`rotate --leaked --app ${APP.appId} --to ${to}`);
    expect(await codes()).toContain('VERSIONS_UNKNOWN');
    expect(JSON.parse(readFileSync(path(UNCHECKED), 'utf8'))).toEqual({ version: 1, machines: ['c', 'd', 'a'] });
    rmSync(path(UNCHECKED));
  }
}, 300_000);
