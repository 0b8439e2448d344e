// The versions of applications when a leaked root is replaced under a policy file.
import { appendFileSync, cpSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it, onTestFinished, vi } from 'vitest';
import { dstack } from '../../../support/bin/run-dstack.ts';
import { APP, Operator } from '../../../support/fleet/operator.ts';
import { startPractice } from '../../../support/fleet/practice.ts';
import { Workloads } from '../../../support/fleet/workloads.ts';

vi.setConfig({ testTimeout: 400_000 });
const practice = await startPractice('new file');
afterAll(() => practice.close());
const operator = new Operator(practice);
const workloads = new Workloads(operator);
const at = (name: string): string => join(practice.directory, name);
const LATER = { ...APP, composeHash: 'ab'.repeat(32) };

it('removes the earlier versions with the activation, whether the fleet file names their application or not', async () => {
  practice.addReplicas('a', 'b');
  workloads.add('web');
  appendFileSync(at('web/docker-compose.yaml'), '    environment: ["TOKEN=${TOKEN}"]\n');
  for (const name of ['a', 'b']) {
    await workloads.run('apply', 4);
    await practice.deploy(name);
  }
  await workloads.run('apply');
  await workloads.run('allow web');
  await operator.allowApp();
  const stolen = [await workloads.expectKey('web#1', 'a'), await workloads.expectKey(APP, 'a')];

  practice.removeReplicas('a', 'b');
  practice.addReplicas('c', 'd');
  // The owner of an application need not have the fleet's folder.
  const owners = mkdtempSync(join(tmpdir(), 'owner-'));
  onTestFinished(() => rmSync(owners, { recursive: true }));
  cpSync(at(workloads.folderOf('web#1')), owners, { recursive: true });
  const seal = (folder = owners) => {
    const files = `${at('.env')} --compose ${folder}/app-compose.json --output ${at('sealed')}`;
    return dstack(`env seal ${files} --kms-url https://localhost:${operator.portOf('a')}`.split(' '));
  };
  writeFileSync(at('.env'), 'TOKEN=new\n');
  expect(await seal()).toMatchObject({ status: 0 });
  await workloads.run('rotate --leaked', 4);
  await expect
    .poll(() => seal(), { timeout: 60_000 })
    .toMatchObject({ status: 1, stderr: expect.stringContaining('has leaked') });
  expect(await workloads.run('allow web', 1)).toContain('no safe root to pin yet');
  await practice.deploy('c', 'd');
  await workloads.run('rotate --leaked', 4);
  await workloads.run('allow web', 4);
  expect((await seal(at(workloads.folderOf('web#1')))).stderr).toContain('pins a root that has leaked');
  expect((await seal(at(workloads.folderOf('web#2')))).stderr).toContain('Activate it, and seal again');
  await operator.editPolicy(`allow --app-id ${LATER.appId} --compose-hash ${LATER.composeHash}`);
  expect(await workloads.key('web#2', 'a'), 'it gets no leaked key').toMatch(/compose hash/i);

  expect(await workloads.run('rotate --leaked --activate', 4)).toMatch(
    /dstack fleet allow web.*not barred for good yet.*--revoke/s,
  );
  expect(await workloads.run('allow web')).toContain('Deploy web#2');
  expect(operator.policy).not.toHaveProperty('leakedRootEpoch');
  for (const replica of ['c', 'd']) {
    for (const version of ['web#2', LATER]) expect(stolen).not.toContain(await workloads.expectKey(version, replica));
    for (const version of ['web#1', APP]) expect(await workloads.key(version, replica)).toMatch(/compose hash/i);
  }
});

it('lets an earlier version be allowed again until --revoke bars it for good', async () => {
  await operator.allowApp();
  await workloads.expectKey(APP, 'c');
  expect(await workloads.run('rotate --leaked --revoke')).toContain('no version from before the leak is allowed');
  await workloads.expectRefusal(APP, 'c', /compose hash|leaked/i);
  await expect(operator.allowApp()).rejects.toThrow('leak');
  expect(operator.policy.leakedComposeHashes).toContain(workloads.identityOf('web#1').composeHash);
  await workloads.expectKey('web#2', 'c');
  await workloads.run('status');
});
