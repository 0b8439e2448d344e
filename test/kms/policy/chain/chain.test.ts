import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, it, onTestFinished, vi } from 'vitest';
import { chainOf, chainTable } from '../../../../src/kms/config/chain-config.js';
import { PolicyError } from '../../../../src/lib/errors/policy-error.js';
import { Chain } from '../../../../src/kms/policy/chain/chain.js';
import { couldNotAsk } from '../../../../src/kms/policy/chain/quorum.js';
import { filled } from '../../../support/chain/machines.js';
import { startProxy } from '../../../support/chain/rpc-proxy.js';
import { fakeTiming } from '../../../support/fake-timing.js';
import { refusedWith } from '../../../support/refused-with.js';

/** Returns the block of an endpoint for a tag or a number. The hash defaults to one made from the number. */
type Node = (block: string) => { number: number; hash?: number; age?: number };

const NOW = Math.floor(Date.now() / 1000);
const quantity = (value: number): string => `0x${value.toString(16)}`;
const at =
  (latest: number, finalized = latest): Node =>
  (block) => ({ number: { latest, finalized }[block] ?? Number(block) });

/** By default all endpoints must agree, so that their order does not matter. */
async function following(nodes: Node[], settings: object = {}, clock?: () => number) {
  const asked: unknown[] = [];
  const proxies = await Promise.all(
    [...nodes.keys()].map((index) =>
      startProxy(async ({ method, params }) => {
        if (method === 'eth_chainId') return { result: '0x1' };
        if (params[1] !== false) return 413;
        asked.push(params[0]);
        const { number, hash = number, age = 0 } = (nodes[index] as Node)(String(params[0]));
        return { result: { number: quantity(number), hash: filled(hash), timestamp: quantity(NOW - age) } };
      }),
    ),
  );
  const table = { rpc_urls: proxies.map(({ url }) => url), kms_contract: filled(1, 20), chain_id: 1, timeout: 30 };
  const config = chainOf(chainTable.parse({ ...table, quorum: nodes.length, block_tag: 'latest', ...settings }));
  const timing = fakeTiming();
  timing.at = 100_000;
  const chain = new Chain(config, { timing, ...(clock && { clock }) });
  onTestFinished(() => chain.close().then(() => proxies.forEach((proxy) => proxy.stop())));
  return { chain, timing, asked };
}

const blocksOf = (chain: Chain) =>
  chain.with(async ({ confirmed, head }) => [confirmed.header.number, head.header.number]);

it.each<[string, Node[], object, blocks: number[], asked: string[]]>([
  ['agree', [at(9), at(9)], {}, [9, 9], ['latest', 'latest']],
  ['are a block apart', [at(9), at(8)], {}, [8, 8], ['0x8', 'latest', 'latest']],
  ['have finalized an earlier block', [at(9, 5)], { block_tag: 'finalized' }, [5, 9], ['finalized', 'latest']],
  ['have finalized a later block', [at(9, 12)], { block_tag: 'finalized' }, [9, 9], ['finalized', 'latest']],
  ['have too few blocks', [at(2)], { confirmations: 3 }, [0, 2], ['0x0', 'latest']],
])('finds the confirmed block and the head when the endpoints %s', async (_, nodes, settings, blocks, requests) => {
  const { chain, asked } = await following(nodes, settings);
  expect(await blocksOf(chain)).toEqual(blocks);
  expect(asked.toSorted()).toEqual(requests);
});

it.each<[string, Node[], object, string]>([
  ['differ in the hash', [at(9), () => ({ number: 9, hash: 1 })], {}, 'differs from'],
  ['differ in the time', [at(9), () => ({ number: 9, age: 1 })], {}, 'differs from'],
  ['give another block than was asked for', [() => ({ number: 9 })], { confirmations: 1 }, 'asked for block 8, got'],
  ['have an old head', [() => ({ number: 9, age: 400 })], {}, 'on the head'],
])('finds no block when the endpoints %s', async (_, nodes, settings, reason) => {
  await expect(blocksOf((await following(nodes, settings)).chain)).rejects.toThrow(reason);
});

it('takes a head of the greatest age, and none that has passed it while the endpoints were asked', async () => {
  expect(await blocksOf((await following([at(9)], {}, () => NOW + 300)).chain)).toEqual([9, 9]);
  let now = NOW + 300;
  const { chain } = await following([at(9)], {}, () => now++);
  await expect(chain.findView()).rejects.toThrow('chain: the head, block 9, is 301 s old');
});

it('does not ask a failing endpoint for a head on which a quorum has agreed', async () => {
  const { chain } = await following([at(9), at(9), () => ({ number: 3, age: 400 })], { quorum: 2 });
  const vote = vi.spyOn(chain.quorum, 'agreed');
  expect(await blocksOf(chain)).toEqual([9, 9]);
  expect(vote).not.toHaveBeenCalled();
});

it('uses a head for a second', async () => {
  const nodes = [at(8)];
  const { chain, timing } = await following(nodes);
  await blocksOf(chain);
  nodes[0] = at(9);
  timing.at += 999;
  expect(await blocksOf(chain)).toEqual([8, 8]);
  timing.at += 1;
  expect(await blocksOf(chain)).toEqual([9, 9]);
});

it('the reader for public calls does not go back behind the confirmed block of the other', async () => {
  const nodes = [at(9, 7)];
  const { chain } = await following(nodes, { block_tag: 'finalized' });
  const limited = chain.withAllowances();
  await blocksOf(chain);
  nodes[0] = at(9, 3);
  expect(await blocksOf(limited)).toEqual([7, 9]);
  expect([chain.allowances.length, limited.allowances.length]).toEqual([0, 1]);
});

it.each([
  ['a quick outage', couldNotAsk('away'), 0, [8, 9]],
  ['an outage at half the timeout', couldNotAsk('away'), 15_000, [8, 9]],
  ['a later outage', couldNotAsk('away'), 15_001, [8]],
  ['a refusal', new PolicyError('NOT_REGISTERED', 'no'), 0, [8]],
  ['a fault', new Error('fault'), 0, [8]],
])('reads again on a new block only after a quick outage: %s', async (_, error, ms, blocks) => {
  const nodes = [at(8)];
  const { chain, timing } = await following(nodes);
  const read: number[] = [];
  const outcome = chain.with(async ({ head }) => {
    read.push(head.header.number);
    nodes[0] = at(9);
    timing.at += ms;
    throw error;
  });
  await expect(outcome).rejects.toBe(error);
  expect(read).toEqual(blocks);
});

it('the reader for public calls sends nothing once its allowance is overdrawn', async () => {
  const { chain, asked } = await following([at(9)]);
  const limited = chain.withAllowances();
  // The first of the 20 requests is for the chain id.
  for (let request = 0; request < 19; request++) await limited.findView();
  await expect(limited.findView()).rejects.toEqual(
    refusedWith('BACKEND_CHAIN_UNAVAILABLE', 'it has had all its requests for public calls'),
  );
  expect(asked).toHaveLength(19);
  expect(await blocksOf(chain)).toEqual([9, 9]);
});

it('an answer with the id of an earlier request is no vote', async () => {
  const server = createServer((_, response) => response.end('{"jsonrpc":"2.0","id":0,"result":"0x1"}'));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const { chain } = await following([], { rpc_urls: [url], quorum: 1 });
  await expect(chain.findView()).rejects.toEqual(
    refusedWith('BACKEND_CHAIN_UNAVAILABLE', 'belongs to another request'),
  );
});

it('an answer that is not JSON is no vote', async () => {
  const proxy = await startProxy(async () => 200);
  onTestFinished(proxy.stop);
  const { chain } = await following([], { rpc_urls: [proxy.url], quorum: 1 });
  await expect(chain.findView()).rejects.toEqual(refusedWith('BACKEND_CHAIN_UNAVAILABLE', 'the answer is not JSON'));
});
