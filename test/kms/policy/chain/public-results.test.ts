import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { Allowance } from '../../../../src/kms/policy/chain/allowance.ts';
import {
  activateRoot,
  addRoot,
  APP_ID,
  COMPOSE,
  DEVICE,
  filled,
  MACHINE,
  MEASUREMENT,
  OS_IMAGE,
  steppedPolicy,
} from '../../../support/chain/machines.ts';
import { type Behaviour, forwardTo, startProxy } from '../../../support/chain/rpc-proxy.ts';
import { startTestChain, type TestChain } from '../../../support/chain/test-chain.ts';

let node: TestChain;

const listKms = async (row: bigint) => {
  const entries = { OsImageHash: OS_IMAGE, KmsAggregatedMr: MEASUREMENT, KmsDevice: DEVICE };
  for (const [list, value] of Object.entries(entries))
    await node.chain.send(node.kms, `add${list}AtEpochs(uint256,uint256,bytes32)`, row, row, value);
};

beforeAll(async () => {
  node = await startTestChain();
  await addRoot(node, 0);
  await listKms(0n);
  await node.chain.placeApp(node.kms, APP_ID, COMPOSE);
  await node.chain.rpc('anvil_mine', 70);
});
afterAll(() => node.stop());

async function counted(settings = {}) {
  const proxy = await startProxy(forwardTo(node.chain.url));
  onTestFinished(proxy.stop);
  return { proxy, later: steppedPolicy({ ...node.settings, rpc_urls: [proxy.url], ...settings }) };
}

it('an allowance makes up for an overdraft', () => {
  let now = 0;
  const allowance = new Allowance(() => now);
  const takeAll = (mayOverdraw: boolean) =>
    Array.from({ length: 50 }, () => allowance.take(mayOverdraw)).filter(Boolean);
  expect([takeAll(false).length, takeAll(true).length]).toEqual([14, 6]);
  now = 29_999;
  expect(allowance.left).toBe(-6);
  now = 30_000;
  expect(takeAll(false)).toHaveLength(8);
});

it('costs what the guide says: for a minute of probes, and for a release', async () => {
  const { proxy, later } = await counted({ block_tag: 'finalized' });
  const costOf = async (work: () => Promise<unknown>): Promise<number> => {
    const before = proxy.requests;
    await work();
    return proxy.requests - before;
  };
  const minute = async (): Promise<void> => {
    for (let second = 0; second < 60; second += 5) {
      await node.chain.rpc('anvil_mine', 1);
      await later(5).forAnybody.authorizeKms(MACHINE, 'kms_serve');
    }
  };
  await minute();
  // Anvil's finalized block moves with every block, which costs three more for each reading.
  expect(await costOf(minute)).toBeLessThanOrEqual(3 * 8 + 1);
  const release = async (): Promise<void> => {
    await node.chain.rpc('anvil_mine', 1);
    const policy = later();
    await policy.authorizeKms(MACHINE, 'kms_serve');
    await policy.authorizeApp(MACHINE, 'app_get_key');
  };
  await release();
  expect(await costOf(release)).toBe(10);
});

it('a revocation reaches a release in a second, and public calls in 20', async () => {
  const { later } = await counted();
  await later().forAnybody.authorizeKms(MACHINE, 'kms_serve');
  await node.chain.send(node.kms, 'removeKmsDeviceAtEpochs(uint256,uint256,bytes32)', 0n, 0n, DEVICE);
  await expect(later().authorizeKms(MACHINE, 'kms_serve')).rejects.toThrow('device');
  await later(18).forAnybody.authorizeKms(MACHINE, 'kms_serve');
  await expect(later().forAnybody.authorizeKms(MACHINE, 'kms_serve')).rejects.toThrow('device');
  await listKms(0n);
  await later(10).forAnybody.authorizeKms(MACHINE, 'kms_serve');
});

it('a failure that public calls remember stops no release, and is forgotten in 5 s', async () => {
  const { proxy, later } = await counted();
  const honest: Behaviour = proxy.behaviour;
  proxy.behaviour = async () => 402;
  await expect(later().assertUsable()).rejects.toThrow('402');
  proxy.behaviour = honest;
  await expect(later().assertUsable()).rejects.toThrow('402');
  await later(0).authorizeApp(MACHINE, 'app_get_key');
  await later(4).assertUsable();
});

it('a sender of many application ids leaves some questions to others', async () => {
  const policy = (await counted()).later();
  const codes: unknown[] = [];
  for (let id = 1; id <= 20; id++)
    await policy.appEpoch(filled(id, 20).slice(2), 'flood').catch((error: { code: string }) => codes.push(error.code));
  expect(new Set(codes)).toEqual(new Set(['NOT_REGISTERED', 'RESOURCE_EXHAUSTED']));
  expect(await policy.appEpoch(MACHINE.appId, 'other')).toBe(0);
});

it("a quiet KMS reads new blocks for an application's epoch", async () => {
  const { later } = await counted();
  expect(await later().appEpoch(MACHINE.appId, 'a')).toBe(0);
  await node.chain.send(APP_ID, 'advanceAppEpoch(uint256)', 0n);
  expect(await later().appEpoch(MACHINE.appId, 'a')).toBe(1);
});

it('public calls learn at once of a root that a release has seen', async () => {
  const { later } = await counted();
  await addRoot(node, 1);
  await listKms(1n);
  expect(await later().forAnybody.currentRoot()).toMatchObject({ rootEpoch: 0 });
  await activateRoot(node, 1);
  await later().authorizeKms(MACHINE, 'kms_serve');
  expect(await later(0).forAnybody.currentRoot()).toMatchObject({ rootEpoch: 1 });
});

it('releases learn at once of a root that a public call has seen', async () => {
  const { later } = await counted();
  await addRoot(node, 2);
  await listKms(2n);
  expect(await later().currentRoot()).toMatchObject({ rootEpoch: 1 });
  await activateRoot(node, 2);
  expect(await later(0).forAnybody.currentRoot()).toMatchObject({ rootEpoch: 2 });
  expect(await later(0).authorizeKms(MACHINE, 'kms_serve')).toMatchObject({ epochs: { rootEpoch: 2 } });
  expect(await later(0).forAnybody.currentRoot()).toMatchObject({ rootEpoch: 2 });
});

it('a release that was under way at the activation does not take public calls back to the old root', async () => {
  const { proxy, later } = await counted();
  await addRoot(node, 3);
  await listKms(3n);
  expect(await later().currentRoot()).toMatchObject({ rootEpoch: 2 });
  await activateRoot(node, 3);
  const honest = proxy.behaviour;
  const held = new Promise<() => void>((asked) => {
    proxy.behaviour = (request) => {
      proxy.behaviour = honest;
      return new Promise<void>((resume) => asked(resume)).then(() => honest(request));
    };
  });
  const release = later(0).authorizeKms(MACHINE, 'kms_serve');
  const resume = await held;
  expect(await later(0).forAnybody.currentRoot()).toMatchObject({ rootEpoch: 3 });
  resume();
  expect(await release).toMatchObject({ epochs: { rootEpoch: 2 } });
  expect(await later(0).forAnybody.currentRoot()).toMatchObject({ rootEpoch: 3 });
});

it('public calls also catch up from blocks that only a probe has read', async () => {
  const { later } = await counted();
  await addRoot(node, 4);
  await listKms(4n);
  await later().assertUsable();
  await activateRoot(node, 4);
  await later(0).authorizeKms(MACHINE, 'kms_serve');
  const { forAnybody } = later(0);
  const answers = await Promise.all([forAnybody.currentRoot(), forAnybody.currentRoot()]);
  expect(answers).toMatchObject([{ rootEpoch: 4 }, { rootEpoch: 4 }]);
});

it('public calls follow an activation although they have had all their requests', async () => {
  const { later } = await counted();
  await addRoot(node, 5);
  await listKms(5n);
  const policy = later();
  for (let id = 1; id <= 20; id++) await policy.appEpoch(filled(id, 20).slice(2), `sender ${id}`).catch(() => 0);
  await policy.forAnybody.authorizeKms(MACHINE, 'kms_serve');
  await activateRoot(node, 5);
  await later().authorizeKms(MACHINE, 'kms_serve');
  expect(await later(0).forAnybody.authorizeKms(MACHINE, 'kms_serve')).toMatchObject({ epochs: { rootEpoch: 5 } });
});
