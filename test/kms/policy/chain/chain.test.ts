import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import { chainOf, chainTable } from '../../../../src/kms/config/chain-config.ts';
import { PolicyError } from '../../../../src/lib/errors/policy-error.ts';
import { atNewestBlock } from '../../../../src/cli/chain/newest-view.ts';
import type { View } from '../../../../src/kms/policy/chain/block.ts';
import { Chain } from '../../../../src/kms/policy/chain/chain.ts';
import { couldNotAsk } from '../../../../src/kms/policy/chain/quorum.ts';
import { filled } from '../../../support/chain/machines.ts';
import { startProxy } from '../../../support/chain/rpc-proxy.ts';
import { fakeTiming } from '../../../support/fake-timing.ts';
import { refusedWith } from '../../../support/refused-with.ts';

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

const BLOCKS = {
  subject: 'blocks',
  read: async ({ confirmed, head }: View) => [confirmed.header.number, head.header.number],
};
const blocksOf = async (chain: Chain) => (await chain.agreed(BLOCKS)).answer;
const newestOf = (chain: Chain) => atNewestBlock(chain, BLOCKS.read);

it.each<[string, Node[], object, blocks: number[], asked: string[]]>([
  ['has one block', [at(9)], {}, [9, 9], ['latest']],
  ['has finalized an earlier block', [at(9, 5)], { block_tag: 'finalized' }, [5, 9], ['finalized', 'latest']],
  ['has finalized a later block', [at(9, 12)], { block_tag: 'finalized' }, [12, 12], ['finalized', 'latest']],
  ['has too few blocks', [at(2)], { confirmations: 3 }, [0, 2], ['0x0', 'latest']],
])('finds the confirmed block and the head of an endpoint that %s', async (_, nodes, settings, blocks, requests) => {
  for (const find of [blocksOf, newestOf]) {
    const { chain, asked } = await following(nodes, settings);
    expect(await find(chain)).toEqual(blocks);
    expect(asked.toSorted()).toEqual(requests);
  }
});

it.each<[string, Node[], object, string]>([
  ['gives another block than was asked for', [() => ({ number: 9 })], { confirmations: 1 }, 'asked for block 8, got'],
  ['has an old head', [() => ({ number: 9, age: 301 })], {}, 'the head, block 9, is 301 s old'],
])('finds no block of an endpoint that %s', async (_, nodes, settings, reason) => {
  for (const find of [blocksOf, newestOf])
    await expect(find((await following(nodes, settings, () => NOW)).chain)).rejects.toThrow(reason);
});

it('takes a head of the greatest age', async () => {
  expect(await blocksOf((await following([at(9)], {}, () => NOW + 300)).chain)).toEqual([9, 9]);
});

/** It never has a later block. */
const held =
  (latest: number, finalized = latest): Node =>
  (block) => ({ number: Math.min(latest, at(latest, finalized)(block).number) });
const failing: Node = () => ({ number: 3, age: 400 });

it.each<[string, Node[], number[] | RegExp]>([
  ['agree', [held(9, 5), held(9, 5), failing], [5, 9]],
  ['are a moment apart', [at(8, 5), held(9, 6), failing], [5, 9]],
  ['include one that is stuck', [held(2, 1), held(9, 5), held(9, 6)], [5, 9]],
  ['include one that runs ahead', [held(9, 5), held(99, 99), held(9, 5)], [5, 9]],
  ['are stuck and failing', [held(8), held(9), failing], /is at block 8, behind \S+ at block 9; .* s old/],
  ['all differ', [held(7), held(8), held(9)], /block 8, behind .* block 7, behind/],
  ['differ in the hash', [at(9), () => ({ number: 9, hash: 1 }), failing], /differs from \S+ at block 9/],
  ['differ in the time', [at(9), () => ({ number: 9, age: 1 }), failing], /differs from \S+ at block 9/],
  ['mostly fail', [at(9), failing, failing], /on the newest block: \S+ the head, block 3/],
])('a command takes the newest block of a quorum, or none, when the endpoints %s', async (_, nodes, outcome) => {
  const found = newestOf((await following(nodes, { quorum: 2, block_tag: 'finalized' })).chain);
  if (outcome instanceof RegExp) await expect(found).rejects.toThrow(outcome);
  else expect(await found).toEqual(outcome);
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
  const outcome = chain.with(async (round) => {
    read.push(...(await round.agreed(BLOCKS)).answer.slice(1));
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
  for (let request = 0; request < 19; request++) await limited.newRound().agreed(BLOCKS);
  await expect(limited.newRound().agreed(BLOCKS)).rejects.toEqual(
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
  await expect(blocksOf(chain)).rejects.toEqual(refusedWith('BACKEND_CHAIN_UNAVAILABLE', 'belongs to another request'));
});

it('an answer that is not JSON is no vote', async () => {
  const proxy = await startProxy(async () => 200);
  onTestFinished(proxy.stop);
  const { chain } = await following([], { rpc_urls: [proxy.url], quorum: 1 });
  await expect(blocksOf(chain)).rejects.toEqual(refusedWith('BACKEND_CHAIN_UNAVAILABLE', 'the answer is not JSON'));
});
