// The versions of applications when a leaked root is replaced under a policy file.
import { afterAll, expect, it, vi } from 'vitest';
import { APP, Operator } from '../../../support/fleet/operator.js';
import { startPractice } from '../../../support/fleet/practice.js';
import { Workloads } from '../../../support/fleet/workloads.js';

vi.setConfig({ testTimeout: 400_000 });
const practice = await startPractice('new file');
afterAll(() => practice.close());
const operator = new Operator(practice);
const workloads = new Workloads(operator);
const LATER = { ...APP, composeHash: 'ab'.repeat(32) };

it('removes the earlier versions with the activation, whether the fleet file names their application or not', async () => {
  practice.addReplicas('a', 'b');
  workloads.add('web');
  for (const name of ['a', 'b']) {
    await operator.run('apply', 4);
    await practice.deploy(name);
  }
  await operator.run('apply');
  await operator.run('allow web');
  await operator.allowApp();
  const stolen = [await workloads.expectKey('web@1', 'a'), await workloads.expectKey(APP, 'a')];

  practice.removeReplicas('a', 'b');
  practice.addReplicas('c', 'd');
  await operator.run('rotate --leaked', 4);
  expect(await operator.run('allow web', 1)).toContain('no safe root to pin yet');
  await practice.deploy('c', 'd');
  await operator.run('rotate --leaked', 4);
  await operator.run('allow web', 4);
  await operator.editPolicy(`allow --app-id ${LATER.appId} --compose-hash ${LATER.composeHash}`);
  expect(await workloads.key('web@2', 'a'), 'it gets no leaked key').toMatch(/compose hash/i);

  expect(await operator.run('rotate --leaked --activate', 4)).toMatch(
    /Deploy web@2.*not barred for good yet.*--revoke/s,
  );
  for (const replica of ['c', 'd']) {
    for (const version of ['web@2', LATER]) expect(stolen).not.toContain(await workloads.expectKey(version, replica));
    for (const version of ['web@1', APP]) expect(await workloads.key(version, replica)).toMatch(/compose hash/i);
  }
});

it('lets an earlier version be allowed again until --revoke bars it for good', async () => {
  await operator.allowApp();
  await workloads.expectKey(APP, 'c');
  expect(await operator.run('rotate --leaked --revoke')).toContain('no version from before the leak is allowed');
  await workloads.expectRefusal(APP, 'c', /compose hash|leaked/i);
  await expect(operator.allowApp()).rejects.toThrow('leak');
  expect(operator.policy.leakedComposeHashes).toContain(workloads.identityOf('web@1').composeHash);
  await workloads.expectKey('web@2', 'c');
  await operator.run('status');
});
