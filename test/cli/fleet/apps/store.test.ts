// `dstack fleet allow` and `revoke` under a policy file, in order. The oracle is the key that a booting guest gets.
import { globSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it, vi } from 'vitest';
import { readApps } from '../../../../src/cli/fleet/folder/apps.ts';
import { APP, Operator } from '../../../support/fleet/operator.ts';
import { startPractice } from '../../../support/fleet/practice.ts';
import { Workloads } from '../../../support/fleet/workloads.ts';

vi.setConfig({ testTimeout: 400_000 });
const practice = await startPractice('new file');
afterAll(() => practice.close());
const operator = new Operator(practice);
const workloads = new Workloads(operator);
let firstKey = '';

/** The policy, the records of the applications, and the names of their files. */
const state = (): unknown[] => [
  operator.policy,
  readFileSync(join(practice.directory, 'apps.json'), 'utf8'),
  globSync('apps/**', { cwd: practice.directory }).toSorted(),
];

it('allows no version before the first root has two copies, and `apply` then names the command to repeat', async () => {
  practice.addReplicas('a', 'b');
  workloads.add('web');
  expect(await workloads.run('allow web', 1)).toContain('no safe root to pin yet');
  await workloads.run('apply', 4);
  await practice.deploy('a');
  await workloads.run('apply', 4);
  expect(await workloads.run('allow shop', 2)).toContain('has no table [app.shop]');
  expect(await workloads.run('allow web', 4)).toContain('no second copy');
  expect(operator.policy.apps).toBeUndefined();
  await practice.deploy('b');
  expect(await workloads.run('apply')).toContain('allow web#1 is not finished. Run `dstack fleet allow web`');
  expect(operator.policy.apps).toBeUndefined();
  await workloads.run('allow web');
  firstKey = await workloads.expectKey('web#1', 'a');
  expect(operator.policy.apps[workloads.identityOf('web#1').appId]).toMatchObject({ platforms: ['tdx'] });
});

it('changes nothing when it is repeated', async () => {
  const before = state();
  expect(await workloads.run('allow web')).toMatch(/Allowed web#1\.\nDeploy web#1 from /);
  expect(state()).toEqual(before);
});

it('allows an upgrade only when asked, with the same keys', async () => {
  workloads.release('web', 2);
  const before = state();
  await workloads.run('apply');
  expect(state()).toEqual(before);
  expect(await workloads.run('allow web')).toContain('Allowed web#2.');
  expect(await workloads.expectKey('web#2', 'b')).toBe(firstKey);
  expect(await workloads.run('status')).toMatch(/web#1 +allowed +0 .*\n *web#2 +allowed +0 /);
});

it('revokes one version, which gets no key once the command has ended', async () => {
  const before = state();
  expect(await workloads.run('revoke web#1 web@77777777', 1)).toContain('web@77777777 is not allowed');
  expect(await workloads.run('revoke web@1', 2)).toContain('web@1 names no version');
  expect(await workloads.run('revoke shop', 2)).toContain('shop names no application');
  expect(state()).toEqual(before);
  expect(await workloads.run('revoke web#1')).toMatch(/Revoked web#1\..*leaves web#2 as before/s);
  for (const replica of ['a', 'b']) expect(await workloads.key('web#1', replica)).toMatch(/compose hash/i);
  expect(await workloads.key('web#2', 'a')).toBe(firstKey);
  const after = state();
  await workloads.run('revoke web#1');
  expect(state()).toEqual(after);
});

it('revokes all versions, also one that was allowed by hand, and brings back only the one that is asked for', async () => {
  const byHand = { ...workloads.identityOf('web#2'), composeHash: APP.composeHash };
  await operator.editPolicy(`allow --app-id ${byHand.appId} --compose-hash ${byHand.composeHash}`);
  await workloads.expectKey(byHand, 'a');
  await workloads.run('revoke web');
  for (const version of ['web#2', byHand]) expect(await workloads.key(version, 'a')).toMatch(/compose hash/i);
  workloads.release('web', 1);
  expect(await workloads.run('allow web', 1)).toMatch(/which was revoked.*--again web#1/);
  expect(await workloads.run('allow web --again web#2', 1)).toContain('is web#1, and --again names another version');
  expect(await workloads.run('apply --again web#1', 2)).toContain('is only for `dstack fleet allow web`');
  expect(await workloads.run('allow web --again 7', 2)).toContain('names no change');
  const start = workloads.identityOf('web#1').composeHash.slice(0, 8);
  expect(await workloads.run(`allow web --again web@${start}`)).toContain('Allowed web#1.');
  expect(await workloads.expectKey('web#1', 'a')).toBe(firstKey);
  expect(await workloads.key('web#2', 'a')).toMatch(/compose hash/i);
});

it('allows a version that pins a pending root after the activation of that root', async () => {
  expect(await workloads.run('rotate', 4)).toContain('dstack fleet allow web');
  expect(await workloads.run('allow web', 1)).toMatch(/web@\w+ pins root epoch 1, and cannot open its old disk/);
  expect(await workloads.run('allow web --fresh-disk', 4)).toContain('web#3 pins root epoch 1, which is not active');
  expect(await workloads.run('rotate --activate')).toContain('allow web#3 is not finished');
  expect(await workloads.key('web#3', 'a')).toMatch(/compose hash/i);
  expect(await workloads.run('allow web')).toContain('Deploy web#3');
  expect(await workloads.expectKey('web#3', 'b')).not.toBe(firstKey);
});

it('allows a version while the replicas that have the root are being replaced', async () => {
  practice.removeReplicas('a', 'b');
  practice.addReplicas('c', 'd');
  workloads.release('web', 4);
  expect(await workloads.run('allow web')).toContain('Allowed web#4.');
  await workloads.expectKey('web#4', 'a');
});

it('allows only the applications that it is given, and several in one edit', async () => {
  for (const name of ['shop', 'mail']) workloads.add(name);
  const compose = join(practice.directory, 'mail/docker-compose.yaml');
  writeFileSync(compose, 'services: [');
  await workloads.run('allow shop mail', 2);
  expect(readApps(practice).get('shop')?.versions).toMatchObject([{ request: { to: 'allow' } }]);
  workloads.release('mail', 1);
  expect(await workloads.run('allow mail')).toContain('Changing the policy: allow mail#1 on tdx.');
  for (const name of ['shop', 'mail']) workloads.release(name, 2);
  const { revision } = operator.policy;
  expect(await workloads.run('allow shop mail')).toContain('policy: allow shop#2 on tdx and allow mail#2 on tdx.');
  expect(readApps(practice).get('shop')?.versions[0]).toMatchObject({ request: null, wasAllowed: false });
  expect(operator.policy.revision).toBe(revision + 1);
});
