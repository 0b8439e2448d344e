// The commands behind providers with the limits of real ones, on a chain with the pace of Base.
import { expect, it, onTestFinished, vi } from 'vitest';
import { runChainCommand } from '../../../src/cli/chain/command.ts';
import { contractFunction } from '../../../src/kms/policy/chain/abi.ts';
import { startGoverned } from '../../support/chain/governed.ts';
import { APP_ID, COMPOSE, filled } from '../../support/chain/machines.ts';
import { aged, distant, lateOnce, searching } from '../../support/chain/providers.ts';
import { ACCESS_KEY, type Behaviour, forwardTo, startProxy } from '../../support/chain/rpc-proxy.ts';
import { startTestChain } from '../../support/chain/test-chain.ts';

vi.setConfig({ testTimeout: 180_000 });
const DAY = 43_200;
const THREE_YEARS = 1095 * DAY;
const [OLD, RECENT] = [filled(2), filled(3)];
const BOTH = { appId: APP_ID, composeHash: [OLD, RECENT] };

async function providers(...behaviours: Behaviour[]) {
  const proxies = await Promise.all(behaviours.map(startProxy));
  onTestFinished(() => proxies.forEach((proxy) => proxy.stop()));
  return { rpcUrl: proxies.map(({ url }) => url), requests: () => proxies.map(({ requests }) => requests) };
}

/** One registration has waited since the contract was new, and another was scheduled just now. */
async function startAged(blocks: number) {
  const governed = await startGoverned();
  const { propose, chain } = governed;
  await propose('register', { appId: APP_ID, composeHash: [OLD] }, 'old');
  const node = aged(forwardTo(chain.url), Number(await chain.rpc('eth_blockNumber')), blocks);
  await propose('register', { appId: APP_ID, composeHash: [RECENT] }, 'recent');
  return { ...governed, node };
}

it('lists all and cancels what waits after three years, behind providers that search 10,000 and 500 blocks', async () => {
  const { run, node, importFile, kms } = await startAged(THREE_YEARS);
  const { rpcUrl, requests } = await providers(
    searching(node, 10_000),
    searching(lateOnce(node), 10_000),
    searching(node, 500),
  );
  const options = { rpcUrl, contract: kms, chainId: 31_337, blockTag: 'latest', appId: APP_ID };
  expect(await runChainCommand('check', options, {})).toMatchObject({
    status: 0,
    json: {
      allowed: [COMPOSE, OLD, RECENT].map((value) => ({ value })),
      allowedIsComplete: true,
      waitingIsComplete: true,
    },
  });
  // The timelock and the application take 4,730 pages each.
  expect(Math.max(...requests().slice(0, 2))).toBeLessThan(9700);

  expect(await run('revoke', { ...BOTH, rpcUrl }, 'end')).toMatchObject({ status: 0, roles: ['cancel', 'cancel'] });
  await importFile('end-cancel.json');
  expect(await run('revoke', BOTH, 'end')).toMatchObject({ status: 0, done: true, waiting: [] });
});

it('searches a quorum whose members have different limits, and widens its pages again after an outage', async () => {
  const { run, node } = await startAged(30 * DAY);
  let searches = 0;
  const failing: Behaviour = async (request) =>
    request.method === 'eth_getLogs' && ++searches > 20 && searches < 72 ? 500 : node(request);
  const { rpcUrl, requests } = await providers(searching(failing, 10_000), searching(lateOnce(node), 500));
  expect(await run('revoke', { ...BOTH, rpcUrl })).toMatchObject({ status: 0, roles: ['cancel', 'cancel'] });
  // Without a failure, they would need 130 and 2,592 pages.
  const [wide, narrow] = requests();
  expect(wide).toBeLessThan(300);
  expect(narrow).toBeLessThan(2700);
});

it('fails soon behind providers that search 10 blocks, and prints the cancellations that it has found', async () => {
  const { run, node, filesOnDisk } = await startAged(THREE_YEARS);
  const files = filesOnDisk();
  const narrow = await providers(searching(node, 10), searching(node, 10), searching(node, 5));
  const blind = await run('revoke', { appId: APP_ID, composeHash: [RECENT], rpcUrl: narrow.rpcUrl }, 'end');
  expect(blind).toMatchObject({ status: 3, roles: ['cancel'], done: false });
  expect(blind.output).toContain('searches only 10 blocks at once');
  expect(Math.max(...narrow.requests())).toBeLessThan(600);

  const { rpcUrl } = await providers(node, searching(node, 10), searching(node, 5));
  const [unlimited = ''] = rpcUrl;
  const helped = await run('revoke', { ...BOTH, rpcUrl }, 'end');
  expect(helped).toMatchObject({ status: 3, roles: ['cancel', 'cancel'] });
  expect(helped.output).toContain(`only ${new URL(unlimited).origin} searched all`);
  expect(filesOnDisk()).toEqual(files);
  expect(await run('revoke', { ...BOTH, rpcUrl: [unlimited] }, 'end')).toMatchObject({
    status: 0,
    files: [{ role: 'cancel' }],
  });
});

it('searches a young contract completely in pages of 10 blocks', async () => {
  const { run, node } = await startAged(6000);
  const { rpcUrl } = await providers(searching(node, 10));
  expect(await run('revoke', { ...BOTH, rpcUrl })).toMatchObject({ status: 0, roles: ['cancel', 'cancel'] });
});

it("takes a waiting operation from one provider, but no forged calls, and shows a provider's words", async () => {
  const { run, node } = await startAged(0);
  const editing =
    (edit: (text: string) => string): Behaviour =>
    async (request) =>
      request.method === 'eth_getLogs' ? JSON.parse(edit(JSON.stringify(await node(request)))) : node(request);
  const forging = editing((text) => text.replaceAll(RECENT.slice(2), filled(7).slice(2)));
  const omitting = editing((text) => {
    const { result } = JSON.parse(text) as { result: { data: string }[] };
    return JSON.stringify({ result: result.filter(({ data }) => !data.includes(RECENT.slice(2))) });
  });
  const revoke = async (...behaviours: Behaviour[]) =>
    run('revoke', { ...BOTH, rpcUrl: (await providers(...behaviours)).rpcUrl });
  expect(await revoke(omitting, omitting, node)).toMatchObject({ status: 0, roles: ['cancel', 'cancel'] });
  expect(await revoke(forging, node, distant(node, 20))).toMatchObject({ status: 0, roles: ['cancel', 'cancel'] });
  const disputed = await revoke(node, forging);
  expect(disputed).toMatchObject({
    status: 3,
    roles: ['cancel', 'cancel'],
    output: expect.stringContaining('differs from'),
  });

  const error = { code: -32_614, message: `eth_getLogs is limited to a 10,000 range for ${ACCESS_KEY}` };
  const { output } = await revoke(async (request) =>
    request.method === 'eth_getLogs' ? { status: 413, headers: {}, error } : node(request),
  );
  expect(output).toContain('HTTP status 413 (eth_getLogs is limited to a 10,000 range for …)');
});

it('`check` of an application with 200 versions takes at most twice the round trips in a row of a new one', async () => {
  const { chain, kms, stop } = await startTestChain();
  onTestFinished(stop);
  await chain.placeApp(kms, APP_ID, COMPOSE);
  const node = forwardTo(chain.url);
  // A request is one round trip behind the deepest one that was answered before it came.
  let deepest = 0;
  const { rpcUrl } = await providers(async (request) => {
    const depth = deepest + 1;
    const response = await distant(node, 50)(request);
    deepest = Math.max(deepest, depth);
    return response;
  });
  const tripsFor = async (versions: number): Promise<number> => {
    deepest = 0;
    const options = { rpcUrl, contract: kms, chainId: 31_337, blockTag: 'latest', appId: APP_ID };
    expect((await runChainCommand('check', options, {})).json).toHaveProperty('allowed.length', versions);
    return deepest;
  };
  const whenNew = await tripsFor(1);
  const add = contractFunction('addComposeHashAtEpoch(uint256,bytes32)');
  for (let version = 1; version < 200; version++)
    await chain.transact({ to: APP_ID, data: add(0n, `0x${version.toString(16).padStart(64, '0')}`).data });
  const later = await tripsFor(200);
  expect(later / whenNew).toBeLessThanOrEqual(2);
});
