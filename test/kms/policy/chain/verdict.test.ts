import { describe, expect, it } from 'vitest';
import { chainOf, chainTable } from '../../../../src/kms/config/chain-config.ts';
import { type AbiValue, contractFunction, type Hex, ZERO_HASH } from '../../../../src/kms/policy/chain/abi.ts';
import { Block, type View } from '../../../../src/kms/policy/chain/block.ts';
import type { Endpoint } from '../../../../src/kms/policy/chain/endpoint.ts';
import { KMS } from '../../../../src/kms/policy/chain/functions.ts';
import type { DecisionRequest } from '../../../../src/kms/policy/chain/requests.ts';
import { Quorum } from '../../../../src/kms/policy/chain/quorum.ts';
import { decide, usesLegacyDeviceIds } from '../../../../src/kms/policy/chain/verdict.ts';
import { appEpoch } from '../../../../src/kms/policy/chain/kms-contract.ts';
import { filled, MACHINE } from '../../../support/chain/machines.ts';
import type { RpcResponse } from '../../../support/chain/rpc-proxy.ts';
import { refusedWith } from '../../../support/refused-with.ts';

const CONTRACT = filled(1, 20);
const encoded = (types: string, ...values: AbiValue[]) => contractFunction(`f(${types})`)(...values).data.slice(10);
const returning = (types: string, ...values: AbiValue[]) => ({ result: `0x${encoded(types, ...values)}` });
const reverting = (text = '') => ({ error: { code: 3, data: `0x${text && `08c379a0${encoded('string', text)}`}` } });

/** A block of one endpoint, which answers by the first parameter of a request. */
function blockOf(answer: (first: { data: Hex }) => RpcResponse, number = 1): Block {
  const ask = async (_method: string, [first]: [{ data: Hex }], read: (response: unknown) => unknown) =>
    read(answer(first));
  const quorum = new Quorum([{ ask } as unknown as Endpoint], 1);
  return new Block({ number, hash: filled(number), timestamp: 0 }, quorum, () => 0);
}

/** A DstackKms that gives `decision` to every machine. @param roots null for a contract without epochs */
function contractAt(number: number, roots: bigint | null, decision: RpcResponse): Block {
  const getters = {
    [KMS.gatewayAppId.data]: returning('string', 'gateway'),
    [KMS.rootEpochCount.data]: roots === null ? reverting() : returning('uint256', roots),
    [KMS.proxiableUUID.data]: reverting(),
  };
  return blockOf(({ data }) => getters[data] ?? decision, number);
}

const old = (isAllowed: boolean, number = 1) => contractAt(number, null, returning('bool,string', isAllowed, 'no'));
const atEpochs = (root: bigint, app: bigint, number = 1) =>
  contractAt(
    number,
    root + 1n,
    returning('(bool,string,string,uint256,bytes32,uint256,uint256,bytes32)', [
      true,
      '',
      '',
      root,
      ZERO_HASH,
      app,
      root,
      ZERO_HASH,
    ]),
  );
const silent = blockOf(() => ({ error: { code: -32_000 } }), 2);

function viewOf(confirmed: Block, head: Block, settings = {}): View {
  const table = { rpc_urls: ['https://node.example'], kms_contract: CONTRACT, chain_id: 1, ...settings };
  return { config: chainOf(chainTable.parse(table)), confirmed, head };
}

const APP: DecisionRequest = { as: 'app', info: MACHINE, operation: 'app_get_key' };

it.each<[string, confirmed: Block, head: Block, outcome: string, wanted?: DecisionRequest['wanted']]>([
  ['both allow', old(true), old(true, 2), 'allowed'],
  ['the head has revoked', old(true), old(false, 2), 'refused'],
  ['only the head allows', old(false), old(true, 2), 'pending'],
  ['neither allows', old(false), old(false, 2), 'refused'],
  ['the confirmed block refuses and the head is silent', old(false), silent, 'refused'],
  ['both have epochs', atEpochs(1n, 1n), atEpochs(1n, 1n, 2), 'allowed'],
  ['the head has lost its epochs, at the first', atEpochs(0n, 0n), old(true, 2), 'allowed'],
  ['the head has lost its epochs, at a later root', atEpochs(1n, 0n), old(true, 2), 'refused'],
  ['the head has lost its epochs, at a later app epoch', atEpochs(0n, 1n), old(true, 2), 'refused'],
  ['the head has lost its epochs, at later ones of both', atEpochs(1n, 1n), old(true, 2), 'refused'],
  [
    'the first epochs are wanted of such a head',
    atEpochs(1n, 1n),
    old(true, 2),
    'allowed',
    { rootEpoch: 0, appEpoch: 0 },
  ],
  // Admission refuses an epoch that is not active, and says why.
  ['a later epoch is wanted and neither has any', old(true), old(true, 2), 'allowed', { rootEpoch: 1 }],
])('decides when %s', async (_, confirmed, head, outcome, wanted = undefined) => {
  const verdict = await decide(viewOf(confirmed, head), { ...APP, wanted });
  const isAllowed = outcome === 'allowed';
  expect(verdict).toMatchObject(isAllowed ? { isAllowed } : { isAllowed, isPending: outcome === 'pending' });
});

it('gives the gateway, and no epochs where the contract has none', async () => {
  expect(await decide(viewOf(old(true), old(true, 2)), APP)).toStrictEqual({
    isAllowed: true,
    authorization: { gatewayAppId: 'gateway' },
  });
});

it('gives the epochs of the confirmed block, and says which blocks differ about a pending entry', async () => {
  expect(await decide(viewOf(atEpochs(1n, 2n), atEpochs(1n, 3n, 2)), APP)).toMatchObject({
    authorization: { epochs: { rootEpoch: 1, appEpoch: 2 } },
  });
  expect(await decide(viewOf(old(false), old(true, 2)), APP)).toMatchObject({
    reason: 'no; the entry that allows it is not confirmed yet (block 1 is confirmed, the head is 2)',
  });
});

it.each([
  ['kms_bootstrap', 0n, 'authorizeKms'],
  ['kms_serve', 0n, 'isKmsAllowed'],
  ['kms_bootstrap', null, 'isKmsAllowed'],
] as const)('asks about %s, where the count of roots is %s, by %s', async (operation, roots, name) => {
  const request = { ...APP, as: 'kms', operation } as const;
  const block = contractAt(1, roots, reverting('paused'));
  await expect(decide(viewOf(block, block), request)).rejects.toThrow(`${name} at block 1 failed`);
});

it('tells a refused KMS, and no application, that the address is that of an implementation', async () => {
  const getters = {
    [KMS.gatewayAppId.data]: returning('string', ''),
    [KMS.rootEpochCount.data]: reverting(),
    [KMS.proxiableUUID.data]: returning('bytes32', filled(1)),
  };
  const block = blockOf(({ data }) => getters[data] ?? returning('bool,string', false, 'no'));
  expect(await decide(viewOf(block, block), APP)).toMatchObject({ isAllowed: false });
  const kms = { ...APP, as: 'kms', operation: 'kms_serve' } as const;
  await expect(decide(viewOf(block, block), kms)).rejects.toThrow('use the address of its proxy');
});

it('a revert refuses an application, and is an outage for a KMS', async () => {
  const block = contractAt(1, null, reverting('paused'));
  const reason = "the application's contract reverted: paused";
  expect(await decide(viewOf(block, block), APP)).toMatchObject({ isAllowed: false, isPending: false, reason });
  await expect(decide(viewOf(block, block), { ...APP, as: 'kms', operation: 'kms_serve' })).rejects.toMatchObject({
    code: 'BACKEND_CHAIN_UNAVAILABLE',
    message: expect.stringMatching(/isKmsAllowed at block 1 failed .* paused$/),
  });
});

it.each([
  ['auto', [true, false]],
  ['legacy', [true, true]],
  ['pcr4', [false, false]],
])('with nitro_device_id %s, contracts without and with epochs get legacy ids: %j', (setting, expected) => {
  const view = viewOf(silent, silent, { nitro_device_id: setting });
  const generations = [false, true].map((hasEpochs) => ({ hasEpochs, gatewayAppId: '', rootCount: 0 }));
  expect(generations.map((generation) => usesLegacyDeviceIds(view, generation))).toEqual(expected);
});

describe('a block', () => {
  // A contract that is taken to lack epochs, or an SEV-SNP minimum, is asked a weaker question.
  it('takes only a revert without data for a missing function', async () => {
    const count = (response: RpcResponse) => blockOf(() => response).readIfPresent(CONTRACT, KMS.rootEpochCount);
    expect([await count(returning('uint256', 2n)), await count(reverting())]).toEqual([2n, null]);
    await expect(count(reverting('paused'))).rejects.toThrow('paused');
    await expect(count({ result: '0x' })).rejects.toThrow('returned nothing');
  });

  it.each([
    ['0x', 'key', false],
    [`0xef0100${'11'.repeat(20)}`, 'delegated', true],
    ['0x60ef0100', 'contract', true],
  ])('tells that the code %s is that of a %s', async (code, kind, hasCode) => {
    const block = blockOf((address: unknown) => ({ result: address === CONTRACT ? code : null }));
    expect([await block.accountKind(CONTRACT), await block.hasCode(CONTRACT)]).toEqual([kind, hasCode]);
  });
});

it('reads a current app epoch of 32 bits, and no greater one', async () => {
  const read = (epoch: bigint): Promise<number> => {
    const block = contractAt(1, 1n, returning('uint256', epoch));
    return appEpoch(viewOf(block, block), MACHINE.appId);
  };
  expect(await read(2n ** 32n - 1n)).toBe(2 ** 32 - 1);
  await expect(read(2n ** 32n)).rejects.toEqual(refusedWith('NOT_REGISTERED', 'more than 32 bits'));
});
