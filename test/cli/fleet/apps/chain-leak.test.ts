// The versions of applications when a leaked root is replaced under a Safe and a timelock.
import { globSync } from 'node:fs';
import { expect, it, vi } from 'vitest';
import { startFleetOnChain } from '../../../support/fleet/fleet-on-chain.ts';
import { APP } from '../../../support/fleet/operator.ts';

vi.setConfig({ testTimeout: 400_000 });
const fleet = await startFleetOnChain();
const { practice, node, governance, workloads, files, importFile, passTimelock } = fleet;
const ACTIVATE = 'rotate --leaked --activate';
let stolen: string[] = [];

it('stops the activation at an application that the fleet file does not name', async () => {
  await node.chain.placeApp(node.kms, `0x${APP.appId}`, `0x${APP.composeHash}`);
  await governance.takeOver(`0x${APP.appId}`);
  await fleet.setUp();
  await workloads.run('allow web', 4);
  await importFile(3);
  await workloads.run('allow web');
  stolen = [await workloads.expectKey('web#1', 'a'), await workloads.expectKey(APP, 'a')];

  practice.removeReplicas('a', 'b');
  practice.addReplicas('c', 'd');
  expect(await workloads.run('rotate --leaked', 4)).toContain('Change 4: allow the KMS c and allow the KMS d.');
  await passTimelock('rotate --leaked', 4);
  await practice.deploy('c', 'd');
  expect(await workloads.run('rotate --leaked', 4)).toContain('Root epoch 1 is made and verified');
  expect(await workloads.run('allow web', 4)).toContain('the activation of root epoch 1 allows web#2');
  expect(await workloads.run(ACTIVATE, 1)).toMatch(new RegExp(`nothing was activated.*id = "${APP.appId}"`, 's'));
  expect(files()).toEqual([]);
});

it('revokes the earlier versions, and allows the new one, in the change that activates the root', async () => {
  workloads.add('other', `id = "${APP.appId}"`);
  expect(await workloads.run(ACTIVATE, 4)).toMatch(
    /Change 5: .*revoke every earlier version of web, revoke every version of other, allow web#2 on tdx, .*activate root epoch 1/,
  );
  const { status, text } = await fleet.explain('changes/5.json');
  expect(status, text).toBe(0);
  for (const name of ['the KMS a', 'web#1', 'web#2', 'the application other', 'root epoch 1, made by the KMS c'])
    expect(text).toContain(`That is ${name}`);
  await passTimelock(ACTIVATE, 5);
  expect(await fleet.finish(ACTIVATE)).toContain('Deploy web#2');
  expect(await workloads.run('status', 1)).toMatch(/^PROBLEM: web has got only keys of a leaked root.*Deploy web#2/m);
  expect(globSync('backups/*-root-1', { cwd: practice.directory })).toHaveLength(1);
  for (const replica of ['c', 'd']) {
    expect(stolen).not.toContain(await workloads.expectKey('web#2', replica));
    for (const version of ['web#1', APP]) await workloads.expectRefusal(version, replica);
  }
  await workloads.run('status');
});
