// `dstack fleet allow` and `revoke` under a Safe and a timelock that begins without a delay, in order.
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, vi } from 'vitest';
import { readChanges, saveChanges } from '../../../../src/cli/fleet/folder/changes.ts';
import type { BootInfo } from '../../../../src/attestation/evidence/boot-info.ts';
import { epochCall } from '../../../../src/kms/policy/chain/requests.ts';
import { hex } from '../../../../src/lib/encoding/hex.ts';
import { DELAY_SECONDS, startFleetOnChain } from '../../../support/fleet/fleet-on-chain.ts';

vi.setConfig({ testTimeout: 400_000 });
const fleet = await startFleetOnChain();
const { practice, node, governance, operator, workloads, files, importFile, passTimelock, read } = fleet;
const delay = (): Promise<bigint> => read(governance.timelock, 'getMinDelay()', 'uint256');
const kindsOf = (number: number) => readChanges(practice)[number - 1]?.edits.map(({ kind }) => kind);
let firstKey = '';

/** The practice fleet has one platform, so the contract is asked about the others as a KMS would ask it. */
async function decisionOn(teeVariant: string) {
  const others = { instanceId: '', deviceId: '', mrAggregated: '', mrSystem: '', tcbStatus: '', advisoryIds: [] };
  const info = { ...others, ...workloads.identityOf('web#1'), osImageHash: hex(practice.workspace.image), teeVariant };
  const call = epochCall({ as: 'app', info: info as unknown as BootInfo, operation: 'app_get_key' });
  return call.decode(await node.chain.rpc('eth_call', { to: node.kms, data: call.data }, 'latest'));
}

it('raises no delay while an earlier operation could still run without it', async () => {
  await fleet.setUp();
  expect(await delay()).toBe(0n);
  const execute = await governance.schedule(node.kms, 'setGatewayAppId(string)', 'left over');
  expect(await workloads.run('allow web', 1)).toContain(
    'the delay is not raised, since these operations could still run',
  );
  expect(files()).toEqual([]);
  await execute();
});

it('raises the delay with the first version, and confines its application to its platform', async () => {
  expect(await workloads.run('allow web', 4)).toContain('Change 3: allow web#1 on tdx and raise the delay to 5 s.');
  await workloads.expectRefusal('web#1', 'a', /not allowed/i);
  await importFile(3);
  expect(await workloads.run('allow web')).toContain('Allowed web#1.');
  firstKey = await workloads.expectKey('web#1', 'a');
  expect(await delay()).toBe(BigInt(DELAY_SECONDS));
  expect(await decisionOn('dstack-tdx')).toMatchObject({ isAllowed: true, reason: '' });
  expect(await decisionOn('dstack-gcp-tdx')).toMatchObject({ isAllowed: false, reason: 'TEE variant not allowed' });
  await workloads.run('allow web');
  expect([readChanges(practice).length, files()]).toEqual([3, []]);
});

it('loses no request with a killed command, and leaves a cancelled one cancelled until it is asked for again', async () => {
  workloads.release('web', 2);
  expect(await operator.start('allow web', (line) => line.startsWith('web, from'))).toMatchObject({ status: null });
  await workloads.run('allow web', 4);
  // As after a command that was killed between the record and the file.
  rmSync(join(practice.directory, 'changes'), { recursive: true });
  expect(await workloads.run('apply', 4)).toContain('Change 4: allow web#2 on tdx.');
  await importFile(4);
  await fleet.cancel(4);
  await workloads.run('apply');
  expect([readChanges(practice).map(({ fate }) => fate), files()]).toEqual([['done', 'done', 'done', 'cancelled'], []]);
  await workloads.expectRefusal('web#2', 'a');
  expect(await workloads.run('allow web', 4)).toContain('Change 5: allow web#2 on tdx.');
});

it('gives a revocation a change of its own, beside an upgrade that waits', async () => {
  expect(await workloads.run('revoke web#1', 4)).toMatch(/Change 6: revoke web#1\..*web#1 can get keys/s);
  expect([kindsOf(5), kindsOf(6)]).toEqual([['allow-version'], ['remove-version']]);
  expect(await fleet.explain('changes/6.json')).toEqual({ status: 0, text: expect.stringContaining('That is web#1') });
  expect(await workloads.key('web#1', 'b')).toBe(firstKey);
  await importFile(5);
  await passTimelock('apply', 6);
  await workloads.expectRefusal('web#1', 'b');
  await importFile(5);
  await workloads.run('apply');
  expect(await workloads.expectKey('web#2', 'b')).toBe(firstKey);
  const report = await workloads.run('status');
  expect(report).toMatch(/web#2 +allowed/);
  expect(report).not.toContain('web#1');
});

it('revokes all versions, also one that is asked for during the delay, which does not begin again', async () => {
  await workloads.run('revoke web', 4);
  await importFile(7);
  workloads.release('web', 3);
  expect(await workloads.run('allow web', 4)).toContain('Change 8: allow web#3 on tdx.');
  await importFile(8);
  await governance.passDelay();
  expect(await workloads.run('revoke web', 4)).toMatch(/Change 9: cancel /);
  expect(files()).toEqual(['changes/7.json', 'changes/9.json']);
  for (const number of [7, 9]) await importFile(number);
  expect(await workloads.run('revoke web')).toContain('Revoked web.');
  for (const version of ['web#2', 'web#3']) await workloads.expectRefusal(version, 'a');
  await workloads.run('apply');
  expect(
    readChanges(practice)
      .slice(6)
      .map(({ fate }) => fate),
  ).toEqual(['done', 'withdrawn', 'done']);
  expect(files()).toEqual([]);
});

it('offers no change again whose version was allowed and revoked by hand meanwhile', async () => {
  workloads.release('web', 4);
  await workloads.run('allow web', 4);
  rmSync(join(practice.directory, 'changes'), { recursive: true });
  const { appId, composeHash } = workloads.identityOf('web#4');
  const calls = [];
  for (const verb of ['add', 'remove'])
    calls.push(
      await governance.schedule(`0x${appId}`, `${verb}ComposeHashAtEpoch(uint256,bytes32)`, 0n, `0x${composeHash}`),
    );
  await governance.passDelay();
  for (const execute of calls) await execute();
  await workloads.run('apply');
  expect(files()).toEqual([]);
  expect(await workloads.run('allow web', 1)).toContain('web#4, which was revoked');
});

it('proposes no request of an interrupted command', async () => {
  workloads.release('web', 5);
  await workloads.run('allow web', 4);
  // As after a command that was killed between the request and the record of its change.
  const changes = readChanges(practice).slice(0, -1);
  for (const name of ['changes', 'changes.json']) rmSync(join(practice.directory, name), { recursive: true });
  await saveChanges(practice, changes);
  expect(await workloads.run('apply')).toContain('allow web#5 is not finished. Run `dstack fleet allow web`');
  expect(files()).toEqual([]);
  await workloads.run('revoke web#5');
});

it('goes on with a rotation in `apply`', async () => {
  await workloads.run('rotate', 4);
  const registration = readChanges(practice).length;
  await importFile(registration);
  await governance.passDelay();
  expect(await workloads.run('apply', 4)).toContain(`changes/${registration}.json into the Safe`);
});
