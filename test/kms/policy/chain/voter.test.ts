// The endpoints here answer at once, with no network. `chain.test.ts` has them on sockets.
import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, it, onTestFinished } from 'vitest';
import { atNewestBlock } from '../../../../src/cli/chain/newest-view.ts';
import { chainOf, chainTable } from '../../../../src/kms/config/chain-config.ts';
import type { View } from '../../../../src/kms/policy/chain/block.ts';
import type { Chain } from '../../../../src/kms/policy/chain/chain.ts';
import type { Endpoint } from '../../../../src/kms/policy/chain/endpoint.ts';
import { Quorum } from '../../../../src/kms/policy/chain/quorum.ts';
import { Round } from '../../../../src/kms/policy/chain/round.ts';
import { Voter } from '../../../../src/kms/policy/chain/voter.ts';
import { filled } from '../../../support/chain/machines.ts';

const CONTRACT = filled(1, 20);
const CONFIG = chainOf(chainTable.parse({ rpc_urls: ['http://localhost'], kms_contract: CONTRACT, chain_id: 1 }));
const zero = (): number => 0;
const headerOf = (number: number, hash = number) => ({ number, hash: filled(hash), timestamp: 0 });

/** An endpoint whose blocks are all final, and which never gets another. @param head null if it is down */
function voterAt(head: number | null, origin = 'e', finalHash = head ?? 0) {
  const asked: { first: unknown; isAwaited: boolean | undefined }[] = [];
  const ask = async (
    method: string,
    [first]: unknown[],
    read: (json: unknown) => unknown,
    isAwaited?: () => boolean,
  ) => {
    asked.push({ first, isAwaited: isAwaited?.() });
    if (head === null) throw new Error(`${origin} is down`);
    if (method === 'eth_getCode') return read({ result: '0x60' });
    const hash = filled(first === 'finalized' ? finalHash : head);
    return read({ result: { number: `0x${head.toString(16)}`, hash, timestamp: '0x0' } });
  };
  const endpoint = { origin, ask, counts: { dissents: 0 } } as unknown as Endpoint;
  return { voter: new Voter(endpoint, CONFIG, zero, zero), asked };
}

it('the head is `latest`, also where `finalized` is another block of that number', async () => {
  expect((await voterAt(9, 'e', 1).voter.findView()).head.header).toEqual(headerOf(9));
});

it("a voter's block asks its own endpoint, whose answer stays awaited", async () => {
  const { voter, asked } = voterAt(9);
  expect(await voter.viewOf(headerOf(9), headerOf(9)).head.hasCode(CONTRACT)).toBe(true);
  expect(asked).toEqual([{ first: CONTRACT, isAwaited: true }]);
});

it('a voter remembers its last blocks, and forgets earlier ones', () => {
  const { voter } = voterAt(9);
  const blockAt = (number: number) => voter.viewOf(headerOf(number), headerOf(number)).head;
  const first = blockAt(1);
  expect(blockAt(1)).toBe(first);
  for (let number = 2; number < 20; number++) blockAt(number);
  expect(blockAt(1)).not.toBe(first);
});

it('an endpoint that fails before any question does not end the process', async () => {
  const unhandled: unknown[] = [];
  const note = (error: unknown): void => void unhandled.push(error);
  process.on('unhandledRejection', note);
  onTestFinished(() => void process.off('unhandledRejection', note));
  const { voter } = voterAt(null);
  const round = new Round(new Quorum([voter.endpoint], 1), [voter.findView()], zero);
  await nextTurn();
  expect(unhandled).toEqual([]);
  await expect(round.views[0]).rejects.toThrow('e is down');
});

/** What a command finds within one turn of the event loop where all must agree, and the numbers that it asked for. */
async function newestOf(...heads: (number | null)[]) {
  const all = heads.map((head, at) => voterAt(head, `e${at}`));
  const voters = all.map(({ voter }) => voter);
  const endpoints = voters.map(({ endpoint }) => endpoint);
  const chain = {
    config: { ...CONFIG, quorum: heads.length },
    quorum: new Quorum(endpoints, heads.length),
    voters,
    now: zero,
    retrying: (attempt: () => Promise<View>) => attempt(),
  } as unknown as Chain;
  const outcome = atNewestBlock(chain, async (view) => view).catch(({ message }: Error) =>
    message.replace(/.* on the newest block: /, ''),
  );
  const found = await Promise.race([outcome, nextTurn('never')]);
  return {
    found,
    numbers: all.flatMap(({ asked }) => asked.map(({ first }) => Number(first))).filter(Number.isInteger),
  };
}

it('a command reads a head that is confirmed as one block', async () => {
  const view = (await newestOf(9, 9)).found as View;
  expect(view.head.header).toEqual(headerOf(9));
  expect(view.confirmed).toBe(view.head);
});

it.each<[heads: (number | null)[], found: string, numbers: number[]]>([
  [[null, null], 'e0 is down; e1 is down', []],
  [[9, 9, null], 'e2 is down', []],
  [[9, 8, 7], 'e1 is at block 8, behind e0 at block 9; e2 is at block 7, behind e0 at block 9', [9, 9]],
])(
  'at the heads %j, a command names who is at fault, and asks for no block that too few could vote on',
  async (heads, found, numbers) => {
    expect(await newestOf(...heads)).toEqual({ found, numbers });
  },
);

it('a command names the endpoints that continue its block, and waits for a silent one only for a timeout', async () => {
  const voterOf = (origin: string, head: number, earlier: () => unknown): Voter => {
    const ask = async (_method: string, [block]: unknown[], read: (json: unknown) => unknown) =>
      read({ result: block === '0x5' ? earlier() : { number: `0x${head}`, hash: filled(head), timestamp: '0x0' } });
    return new Voter({ origin, ask, counts: { dissents: 0 } } as unknown as Endpoint, CONFIG, zero, zero);
  };
  const fifth = (hash: number) => () => ({ number: '0x5', hash: filled(hash), timestamp: '0x0' });
  const silent = { endpoint: {}, findHeaders: () => new Promise(() => undefined) } as unknown as Voter;
  const voters = [
    ...['a', 'b'].map((origin) => voterOf(origin, 5, fifth(5))),
    voterOf('ahead', 7, fifth(5)),
    voterOf('forked', 8, fifth(1)),
    voterOf('forgetful', 9, () => null),
    silent,
  ];
  const config = { ...CONFIG, quorum: 2, timeoutMs: 10 };
  const chain = { config, voters, now: zero, retrying: (attempt: () => unknown) => attempt() } as unknown as Chain;
  expect(await atNewestBlock(chain, (_view, findNewer) => findNewer())).toEqual([
    'ahead is at block 7, but a quorum only at block 5',
  ]);
});
