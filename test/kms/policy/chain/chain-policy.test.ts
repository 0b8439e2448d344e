import { afterAll, beforeAll, beforeEach, expect, it, onTestFinished } from 'vitest';
import { bytecode, IMPLEMENTATION_SLOT } from '../../../../src/cli/dev/chain/development-chain.ts';
import { messageChain } from '../../../../src/lib/errors/base.ts';
import { type AbiValue, contractFunction, ZERO_HASH } from '../../../../src/kms/policy/chain/abi.ts';
import type { ChainPolicy } from '../../../../src/kms/policy/chain/chain-policy.ts';
import { epochCall } from '../../../../src/kms/policy/chain/requests.ts';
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
import { distant } from '../../../support/chain/providers.ts';
import { ACCESS_KEY, type Behaviour, forwardTo, startProxy } from '../../../support/chain/rpc-proxy.ts';
import { startTestChain, type TestChain } from '../../../support/chain/test-chain.ts';

let node: TestChain;
let honest: Behaviour;
let snapshot = '';

beforeAll(async () => {
  node = await startTestChain('old');
  honest = forwardTo(node.chain.url);
  await node.chain.send(node.kms, 'addOsImageHash(bytes32)', OS_IMAGE);
  await node.chain.placeApp(node.kms, APP_ID, COMPOSE);
});
beforeEach(async () => {
  if (snapshot !== '') await node.chain.rpc('evm_revert', snapshot);
  snapshot = await node.chain.rpc('evm_snapshot');
});
afterAll(() => node.stop());

const policyWith = (settings: object = {}) => steppedPolicy({ ...node.settings, ...settings });
const ask = (policy: ChainPolicy, info = MACHINE) => policy.authorizeApp(info, 'app_get_key');
const mine = (blocks: number) => node.chain.rpc('anvil_mine', blocks);
const refused = (text: string) => ({ code: 'NOT_REGISTERED', message: expect.stringContaining(text) });
const unavailable = (text: string) => ({ code: 'BACKEND_CHAIN_UNAVAILABLE', message: expect.stringContaining(text) });
const encoded = (types: string, ...values: AbiValue[]) => contractFunction(`f(${types})`)(...values).data.slice(10);
const silent: Behaviour = () => new Promise(() => undefined);

async function upgrade(): Promise<void> {
  const { chain, kms } = node;
  await chain.send(kms, 'upgradeToAndCall(address,bytes)', await chain.deploy(bytecode('EpochKms')), '0x');
  await chain.send(APP_ID, 'upgradeToAndCall(address,bytes)', await chain.deploy(bytecode('EpochApp')), '0x');
}

async function behind(behaviours: readonly Behaviour[], settings: object = {}) {
  const proxies = await Promise.all(behaviours.map(startProxy));
  onTestFinished(() => proxies.forEach((proxy) => proxy.stop()));
  return { proxies, later: policyWith({ rpc_urls: proxies.map(({ url }) => url), ...settings }) };
}

it('follows an upgrade of the proxy, and the registration of the first roots', async () => {
  const later = policyWith();
  await node.chain.send(node.kms, 'addKmsAggregatedMr(bytes32)', MEASUREMENT);
  await node.chain.send(node.kms, 'addKmsDevice(bytes32)', DEVICE);
  const enclave = { ...MACHINE, deviceId: '99', legacyDeviceId: MACHINE.deviceId };
  expect(await later().authorizeKms(enclave, 'kms_serve')).not.toHaveProperty('epochs');
  await upgrade();
  await expect(later().authorizeKms(enclave, 'kms_serve')).rejects.toMatchObject(refused('device'));
  expect(await ask(later())).not.toHaveProperty('epochs');
  expect(await later().authorizeKms(MACHINE, 'kms_bootstrap')).toHaveProperty('epochs');
  await addRoot(node, 0);
  await addRoot(node, 1);
  expect(await ask(later())).toMatchObject({ epochs: { rootEpoch: 0, appEpoch: 0, latestRootEpoch: 1 } });
  await expect(later().appEpoch('12'.repeat(20), 'peer')).rejects.toMatchObject(refused('App not registered'));
});

it('gives `kmsInfo` as soon as the head has it', async () => {
  const later = policyWith({ confirmations: 1 });
  expect(await later().publishedRoot()).toBeNull();
  await node.chain.send(node.kms, 'setKmsInfo((bytes,bytes,bytes,bytes))', [filled(7, 33), '0x', '0x', '0x']);
  expect(await later().publishedRoot()).toEqual({ k256: '07'.repeat(33), ca: '' });
});

it('waits for finality to allow, and not to refuse', async () => {
  const later = policyWith({ block_tag: 'finalized' });
  await expect(ask(later())).rejects.toMatchObject(unavailable('not confirmed yet'));
  await mine(63);
  await expect(ask(later())).rejects.toMatchObject(refused('not confirmed yet'));
  await mine(1);
  await ask(later());
  await node.chain.send(APP_ID, 'removeComposeHash(bytes32)', COMPOSE);
  await expect(ask(later())).rejects.toMatchObject(refused('Compose hash not allowed'));
});

it('asks the head about the epoch that would be released, also across an upgrade', async () => {
  const later = policyWith({ confirmations: 8 });
  await upgrade();
  await addRoot(node, 0);
  await node.chain.send(APP_ID, 'addComposeHashAtEpoch(uint256,bytes32)', 1n, COMPOSE);
  await node.chain.send(APP_ID, 'advanceAppEpoch(uint256)', 0n);
  await node.chain.send(APP_ID, 'removeComposeHashAtEpoch(uint256,bytes32)', 0n, COMPOSE);
  for (let block = 0; block < 7; block++, await mine(1))
    await expect(ask(later())).rejects.toMatchObject(refused('Compose hash'));
  expect(await ask(later())).toMatchObject({ epochs: { appEpoch: 1 } });
});

it('decides on the new block when its head was replaced', async () => {
  await mine(1);
  const policy = policyWith()();
  await policy.currentRoot();
  await node.chain.rpc('anvil_rollback', 1);
  await node.chain.send(APP_ID, 'removeComposeHash(bytes32)', COMPOSE);
  await expect(ask(policy)).rejects.toMatchObject(refused('Compose hash'));
});

it('does not decide on a replaced block that a node still has', async () => {
  await mine(1);
  const replaced = (await node.chain.rpc<{ hash: string }>('eth_getBlockByNumber', 'latest', false)).hash;
  const parent = (await node.chain.rpc<{ parentHash: string }>('eth_getBlockByHash', replaced, false)).parentHash;
  let isReplaced = false;
  // Geth keeps the state of such a block, and anvil does not. It is that of its parent here.
  const geth: Behaviour = async (request) => {
    const at = request.params[1] as { blockHash?: string; requireCanonical?: boolean } | undefined;
    if (!isReplaced || at?.blockHash !== replaced) return honest(request);
    return at.requireCanonical === true
      ? { error: { code: -32_000, message: 'hash is not currently canonical' } }
      : honest({ ...request, params: [request.params[0], { blockHash: parent }] });
  };
  const policy = (await behind([geth])).later();
  await policy.currentRoot();
  await node.chain.rpc('anvil_rollback', 1);
  await node.chain.send(APP_ID, 'removeComposeHash(bytes32)', COMPOSE);
  isReplaced = true;
  await expect(ask(policy)).rejects.toMatchObject(refused('Compose hash'));
});

it('does not let one endpoint choose the block by giving it the time of the head', async () => {
  const { hash } = await node.chain.rpc<{ hash: string }>('eth_getBlockByNumber', 'latest', false);
  await node.chain.send(APP_ID, 'removeComposeHash(bytes32)', COMPOSE);
  const liar: Behaviour = async (request) => {
    const answer = (await honest(request)) as { result: object };
    return request.method === 'eth_getBlockByNumber' ? { result: { ...answer.result, hash } } : answer;
  };
  const slow = distant(honest, 50);
  await expect(ask((await behind([liar, slow, slow])).later())).rejects.toMatchObject(refused('Compose hash'));
});

it('releases no later epoch once the contract has lost its epochs', async () => {
  const { chain, kms } = node;
  await upgrade();
  await addRoot(node, 0);
  await addRoot(node, 1);
  await chain.send(kms, 'addOsImageHashAtEpochs(uint256,uint256,bytes32)', 1n, 1n, OS_IMAGE);
  await activateRoot(node, 1);
  await chain.send(kms, 'upgradeToAndCall(address,bytes)', await chain.deploy(bytecode('OldKms')), '0x');
  const policy = policyWith({ confirmations: 1 })();
  await expect(ask(policy)).rejects.toMatchObject(refused('no longer has epochs'));
  expect(await policy.authorizeApp(MACHINE, 'app_get_key', { rootEpoch: 0 })).toHaveProperty('epochs');
});

it('names a wrong address, a wrong chain and an old head', async () => {
  const slot = await node.chain.rpc<string>('eth_getStorageAt', node.kms, IMPLEMENTATION_SLOT, 'latest');
  for (const [later, text] of [
    [policyWith({ kms_contract: filled(9, 20) }), 'there is no DstackKms'],
    [policyWith({ kms_contract: APP_ID }), 'contract of an application'],
    [policyWith({ kms_contract: slot.slice(-40) }), 'address of its proxy'],
    [policyWith({ chain_id: 1 }), 'serves chain 31337, but chain_id is 1'],
    [steppedPolicy(node.settings, () => Date.now() / 1000 + 400), 'max_block_age'],
  ] as const) {
    await expect(later().assertUsable()).rejects.toMatchObject(unavailable(text));
    await expect(later().authorizeKms(MACHINE, 'kms_serve')).rejects.toMatchObject(unavailable(text));
    await expect(ask(later())).rejects.toHaveProperty('code');
  }
});

it.each([
  ['reverts with a text', 'fd', `08c379a0${encoded('string', 'subscription ended')}`, 'reverted: subscription ended'],
  ['returns nothing', 'f3', '', 'reverted: no reason'],
  ['uses all gas', 'fe', '', 'reverted'],
  ['imitates an outage', 'f3', encoded('bool,string', false, 'could not ask the chain'), 'could not ask'],
  ['writes to the terminal', 'f3', encoded('bool,string', false, `\u001b${'x'.repeat(9000)}`), '\\u001bxxx'],
])('refuses an application whose contract %s, and stays ready', async (_name, opcode, data, text) => {
  // Copies what follows these ten bytes to memory, and ends with it.
  await node.chain.rpc(
    'anvil_setCode',
    APP_ID,
    `0x61${(data.length / 2).toString(16).padStart(4, '0')}80600a5f395f${opcode}${data}`,
  );
  await mine(1);
  const policy = policyWith()();
  const error = (await ask(policy).catch((cause: unknown) => cause)) as Error;
  expect(error).toMatchObject(refused(text));
  expect(error.message.length).toBeLessThan(256);
  expect(policy.advise('app', MACHINE, error).changes).toEqual([]);
  await policy.assertUsable();
});

it('refuses values that do not fit', async () => {
  await expect(ask(policyWith()(), { ...MACHINE, composeHash: `${MACHINE.composeHash}00` })).rejects.toMatchObject(
    refused('longer than 32'),
  );
  const result = encoded('(bool,string,string,uint256,bytes32,uint256,uint256,bytes32)', [
    true,
    '',
    '',
    0n,
    ZERO_HASH,
    2n ** 32n,
    0n,
    ZERO_HASH,
  ]);
  expect(epochCall({ as: 'app', info: MACHINE, operation: 'app_get_key' }).decode(`0x${result}`).isAllowed).toBe(false);
});

it('sends one request for identical questions about a block, and few during an outage', async () => {
  let isDown = false;
  const {
    proxies: [proxy],
    later,
  } = await behind([async (request) => (isDown ? 503 : honest(request))]);
  const many = (policy: ChainPolicy) => Promise.allSettled(Array.from({ length: 200 }, () => ask(policy)));
  await many(later());
  // Chain id, head, two for the generation, and the question.
  expect(proxy?.requests).toBe(5);
  await many(later());
  expect(proxy?.requests).toBe(6);
  isDown = true;
  expect(await many(later())).not.toContainEqual(expect.objectContaining({ status: 'fulfilled' }));
  expect(proxy?.requests).toBe(8);
});

it('does not wait for a silent endpoint, and gives up on two', async () => {
  await ask((await behind([silent, honest, honest], { timeout: 3600 })).later());
  await expect(ask((await behind([silent, silent, honest], { timeout: 1 })).later())).rejects.toMatchObject(
    unavailable('no answer within'),
  );
});

it('names failing endpoints without their access keys', async () => {
  const echo: Behaviour = async () => ({ error: { code: -32_002, message: `unknown key ${ACCESS_KEY}` } });
  const failure = await ask((await behind([echo, async () => 302, honest])).later()).catch(messageChain);
  expect(failure).toMatch(/no quorum \(2 of 3\).*127\.0\.0\.1:\d+: HTTP status 302/);
  const policy = (await behind([echo, honest, honest])).later();
  const { warnings } = await policy.review();
  expect(warnings).toEqual([expect.stringContaining('JSON-RPC error -32002')]);
  expect([failure, warnings, Object.values(await policy.info())].join()).not.toContain(ACCESS_KEY);
});

it('applies the stricter SEV-SNP minimum of both blocks', async () => {
  const later = policyWith({ confirmations: 1 });
  expect(await later().sevSnpTcbRequirements()).toBeNull();
  await upgrade();
  const minimum = (snp: number, microcode: number) => [{ cpuid: '00a00f11', bootloader: 1, tee: 0, snp, microcode }];
  for (const list of [minimum(9, 1), minimum(2, 7)])
    await node.chain.send(node.kms, 'setSevSnpTcbRequirements(string)', JSON.stringify(list));
  expect(await later().sevSnpTcbRequirements()).toEqual(minimum(9, 7));
});
