// The fleet's changes in a contract, under each kind of owner. No KMS runs.
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { runChainCommand } from '../../../../src/cli/chain/command.ts';
import { EventReader } from '../../../../src/cli/chain/event-reader.ts';
import { readChanges } from '../../../../src/cli/fleet/folder/changes.ts';
import { proposalOf } from '../../../../src/cli/fleet/policy/chain-fates.ts';
import { chainPolicy } from '../../../../src/cli/fleet/policy/chain.ts';
import { activation, type Edit, registration } from '../../../../src/cli/fleet/policy/change.ts';
import { measurementsInForce } from '../../../../src/cli/fleet/policy/policy.ts';
import type { FleetFile } from '../../../../src/cli/shared/fleet-file/fleet-file.ts';
import { distrustPendingRoot, saveRoot, saveServedCa } from '../../../../src/cli/shared/fleet-folder/roots.ts';
import { CANCEL, idOf } from '../../../../src/cli/chain/timelock.ts';
import { chainOf, chainTable } from '../../../../src/kms/config/chain-config.ts';
import { contractFunction } from '../../../../src/kms/policy/chain/abi.ts';
import { Block } from '../../../../src/kms/policy/chain/block.ts';
import { runScript } from '../../../support/chain/cast.ts';
import { Governance } from '../../../support/chain/governance.ts';
import { forwardTo, startProxy } from '../../../support/chain/rpc-proxy.ts';
import { startTestChain } from '../../../support/chain/test-chain.ts';
import { refusedWith } from '../../../support/refused-with.ts';
import { sampleOf } from '../../../support/sample.ts';

vi.setConfig({ testTimeout: 60_000 });
const [A, B, IMAGE, DEVICE] = ['aa'.repeat(32), 'bb'.repeat(32), '11'.repeat(32), '22'.repeat(32)];
const rootOf = (byte: string) => ({ ca_pubkey: byte.repeat(91), k256_pubkey: byte.repeat(33), attestation: '' });
const ROOTS = [rootOf('30'), rootOf('31')] as const;
const allow = (name: string, measurement: string, device: string | null = DEVICE): Edit => {
  return { kind: 'allow-kms', name, measurements: [measurement], osImage: IMAGE, device, firstPlatforms: null };
};
const remove = (name: string, measurement: string): Edit => ({ kind: 'remove-kms', name, measurements: [measurement] });
const register = (epoch: 0 | 1) => registration(epoch, ROOTS[epoch]).edits[0] as Edit;
const carry = (...measurements: string[]): Edit => {
  return { kind: 'carry-over', epoch: 1, osImages: [IMAGE], measurements, devices: [DEVICE] };
};
const ACTIVATE = activation(1, ROOTS[1], null);

async function start(owner: 'wallet' | 'safe' | 'timelock', delay = 0) {
  const directory = mkdtempSync(join(tmpdir(), 'changes-'));
  const node = await startTestChain();
  onTestFinished(() => node.stop().then(() => rmSync(directory, { recursive: true })));
  const governance = await Governance.deploy(node.chain.url, delay);
  if (owner === 'timelock') await governance.takeOver(node.kms);
  if (owner === 'safe') {
    await node.chain.send(node.kms, 'transferOwnership(address)', governance.safe);
    await governance.send([{ to: node.kms, data: contractFunction('acceptOwnership()')().data }]);
  }
  const fleet = {
    directory,
    path: join(directory, 'fleet.toml'),
    rootsUrl: 'https://example.com/roots',
    timelock: null,
  } as FleetFile;
  for (const [name, measurement] of Object.entries({ a: A, b: B })) {
    const record = {
      version: 1,
      url: `https://${name}.example`,
      admin: null,
      isAdopted: false,
      measurement,
      inputs: {},
    };
    mkdirSync(join(directory, 'machines', name), { recursive: true });
    const text = JSON.stringify({ ...record, osImage: IMAGE, tokenHash: null, expectedRoot: null });
    writeFileSync(join(directory, 'machines', name, 'machine.json'), text);
  }
  for (const [epoch, root] of ROOTS.entries()) await saveRoot(fleet, epoch, root);
  await saveServedCa(fleet, 0, '');
  const options = { again: new Array<number>(), settings: {} };
  const policy = () =>
    chainPolicy(
      { fleet, without: [], say: () => {}, again: options.again },
      chainOf(chainTable.parse({ ...node.settings, ...options.settings })),
    );
  const folder = join(directory, 'changes');
  const files = () => (existsSync(folder) ? readdirSync(folder).sort() : []);
  const propose = async (...edits: Edit[]) => (await policy().propose({ code: 'ALLOW_KMS', subject: '', edits })).wait;
  const send = (number: number) =>
    owner === 'wallet'
      ? runScript(node, [readFileSync(join(folder, `${number}.sh`), 'utf8')])
      : governance.importFile(join(folder, `${number}.json`));
  /** Follows the waits to their end. */
  async function complete(...edits: Edit[]): Promise<void> {
    for (let wait = await propose(...edits); wait !== null; wait = await propose(...edits))
      if (wait.who === 'chain') await governance.passDelay();
      else for (const number of new Set(files().map((name) => Number.parseInt(name)))) await send(number);
    expect(files()).toEqual([]);
  }
  const fates = async () => (await policy().read(true))?.changes.map(({ fate }) => fate);
  return { node, governance, fleet, folder, options, policy, files, propose, send, complete, fates };
}

it.each(sampleOf('owners of a contract', ['wallet', 'safe', 'timelock'] as const, 1))(
  'takes one file for a change of a %s without a delay',
  async (owner) => {
    const { node, folder, options, policy, files, propose, send, fates } = await start(owner);
    expect(await propose(allow('a', A, null))).toMatchObject({
      who: 'you',
      text: expect.stringContaining('machine.device'),
    });
    const edits = [register(0), allow('a', A), allow('b', B)];
    const wait = await propose(...edits);
    expect(wait).toMatchObject({ who: 'signers' });
    expect(wait?.text).toContain('Change 1: register root epoch 0, allow the KMS a, and allow the KMS b.');
    expect(files()).toEqual(owner === 'wallet' ? ['1.json', '1.sh'] : ['1.json']);
    const place = { contract: node.kms, chainId: 31_337, blockTag: 'latest', rpcUrl: [node.chain.url] };
    const explained = await runChainCommand('check', { ...place, explain: join(folder, '1.json') }, {});
    expect(explained.status).toBe(0);
    expect(explained.text.join()).not.toContain('revert');
    await send(1);
    options.settings = { confirmations: 1 };
    expect(await propose(...edits)).toMatchObject({ who: 'chain', text: expect.stringContaining('is not final') });
    expect(files()).toEqual([]);
    await node.chain.rpc('anvil_mine');
    expect(await propose(...edits)).toBeNull();
    expect(await fates()).toEqual(['done']);
    expect(measurementsInForce(await policy().read(false))).toEqual([A, B]);
  },
);

it('proposes nothing twice, amends nothing, and leaves a cancelled change cancelled', async () => {
  const { governance, fleet, folder, options, policy, files, propose, send, complete, fates } = await start(
    'timelock',
    3600,
  );
  await propose(allow('a', A));
  // As after a command that was killed between the record and the file.
  rmSync(folder, { recursive: true });
  await propose(allow('a', A), allow('b', B));
  expect(readChanges(fleet).map(({ edits }) => edits)).toEqual([[allow('a', A)], [allow('b', B)]]);
  for (const number of [1, 2]) await send(number);
  // No command has seen this one in the timelock.
  for (const record of readChanges(fleet).slice(1))
    await governance.send([{ to: governance.timelock, data: contractFunction(CANCEL)(idOf(proposalOf(record))).data }]);
  expect(await propose(allow('a', A))).toMatchObject({ who: 'chain', until: expect.any(Date) });
  expect(files()).toEqual([]);
  expect((await policy().read(true))?.kmss).toEqual([{ measurement: A, isInForce: false }]);
  await complete(allow('a', A));
  await expect(propose(allow('b', B))).rejects.toEqual(refusedWith('REFUSED', '--again 2'));
  // A copy of the folder that never knew the change finds the cancellation too.
  rmSync(join(fleet.directory, 'changes.json'));
  await expect(propose(allow('b', B))).rejects.toEqual(refusedWith('REFUSED', '--again 1'));
  options.again = [1];
  await complete(allow('b', B));
  await complete(remove('b', B));
  await expect(propose(allow('b', B))).rejects.toEqual(refusedWith('REFUSED', '--again 2'));
  expect(await fates()).toEqual(['cancelled', 'done', 'done']);
});

it('carries no entry over that is being revoked', async () => {
  const { node, governance, fleet, propose, complete } = await start('timelock');
  await complete(register(0), allow('a', A), allow('b', B));
  await governance.schedule(node.kms, 'removeKmsAggregatedMrAtEpochs(uint256,uint256,bytes32)', 0n, 0n, `0x${B}`);
  await propose(register(1), carry(A, B));
  const calls = JSON.stringify(readChanges(fleet).at(-1)?.calls);
  expect([calls.includes(A), calls.includes(B)]).toEqual([true, false]);
});

it('withdraws what is no longer right, and cancels what would undo a revocation', async () => {
  const { fleet, policy, files, propose, send, complete, fates } = await start('timelock', 3600);
  await complete(register(0), allow('a', A));
  await propose(allow('b', B, '33'.repeat(32)));
  await propose(allow('b', B));
  expect(files()).toEqual(['3.json']);
  await send(3);
  expect((await propose(remove('b', B)))?.text).toContain('Change 4: cancel');
  await complete(remove('b', B));
  await propose(register(1), carry(A));
  await send(5);
  await distrustPendingRoot(fleet);
  await complete({ kind: 'withdraw-root', epoch: 1 });
  expect(await fates()).toEqual(['done', 'withdrawn', 'withdrawn', 'done', 'withdrawn', 'done']);
  expect((await policy().read(true))?.kmss).toEqual([{ measurement: A, isInForce: true }]);
});

it('replaces a leaked root in one operation, and without a complete search only revokes', async () => {
  const { node, governance, options, policy, files, propose, complete, fates } = await start('timelock', 3600);
  await complete(register(0), allow('a', A), allow('b', B));
  const add = 'addKmsAggregatedMrAtEpochs(uint256,uint256,bytes32)';
  const execute = await governance.schedule(node.kms, add, 0n, 0n, `0x${'cc'.repeat(32)}`);
  await governance.passDelay();
  await execute();
  const edits = [{ kind: 'remove-other-kmss', kept: [B], known: [] } as const, register(1), carry(B), ACTIVATE];
  const honest = forwardTo(node.chain.url);
  const blind = await startProxy(async (request) =>
    request.method === 'eth_getLogs' ? { error: { code: -32601, message: 'no such method' } } : honest(request),
  );
  onTestFinished(() => blind.stop());
  options.settings = { rpc_urls: [blind.url] };
  await expect(propose(...edits)).rejects.toEqual(refusedWith('UNAVAILABLE', 'nothing is activated'));
  expect(files()).toEqual([]);
  await complete(remove('a', A));
  options.settings = {};
  expect((await propose(...edits))?.text).toContain('That cannot be undone.');
  await complete(...edits);
  expect(await fates()).toEqual(['done', 'done', 'done']);
  expect(await policy().read(true)).toMatchObject({
    roots: { current: 1 },
    kmss: [{ measurement: B, isInForce: true }],
    isComplete: true,
  });
});

it('reads the creation of each application once, and asks about all of them together', async () => {
  const { policy, propose, send } = await start('safe');
  const creations = ['web', 'shop', 'mail', 'chat'].map((name): Edit => ({ kind: 'create-app', name }));
  await propose(...creations);
  await send(1);
  const { hasCode } = Block.prototype;
  const [inBlock, asked] = [vi.spyOn(EventReader.prototype, 'inBlock'), vi.spyOn(Block.prototype, 'hasCode')];
  onTestFinished(() => void vi.restoreAllMocks());
  await propose(...creations);
  inBlock.mockClear();
  const { created } = await policy().propose({ code: 'ALLOW_KMS', subject: '', edits: creations });
  expect([created.size, inBlock.mock.calls.length]).toEqual([4, 4]);

  const [waiting, ids] = [new Set<string>(), [...created.values()].map((id) => `0x${id}`)];
  let together = 0;
  asked.mockImplementation(function (this: Block, address) {
    if (ids.includes(address)) together = Math.max(together, waiting.add(address).size);
    return hasCode.call(this, address).finally(() => waiting.delete(address));
  });
  await propose(
    ...[...created].map(([name, appId]): Edit => ({
      kind: 'remove-version',
      name,
      appId,
      after: 0,
      composeHash: A,
    })),
  );
  expect(together).toBe(4);
});
