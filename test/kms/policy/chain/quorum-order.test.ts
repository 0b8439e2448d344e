// Endpoints answer in the order in which they are listed, and null stands for a failure.
import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, it } from 'vitest';
import type { Endpoint } from '../../../../src/kms/policy/chain/endpoint.js';
import { Quorum } from '../../../../src/kms/policy/chain/quorum.js';
import { SYSTEM_TIMING } from '../../../../src/lib/async/timing.js';
import { filled } from '../../../support/chain/machines.js';

function inOrder<T>(answers: readonly (T | null)[], needed: number) {
  const endpoints = answers.map((_, at) => ({ origin: `e${at}`, counts: { dissents: 0 } }) as Endpoint);
  let last: Promise<unknown> = Promise.resolve();
  const state = { answered: 0 };
  const answer = async (endpoint: Endpoint): Promise<T> => {
    await (last = last.then(() => nextTurn()));
    state.answered++;
    return answers[endpoints.indexOf(endpoint)] ?? Promise.reject(new Error(`${endpoint.origin} failed`));
  };
  // The grace lasts until all have answered.
  const settled = async () => void (await last.then(() => nextTurn()));
  return { quorum: new Quorum(endpoints, needed, { ...SYSTEM_TIMING, sleep: settled }), answer, state, settled };
}

/** Each answer takes one turn of the event loop, so a result that has not come after twenty never will. */
async function orNever<T>(result: Promise<T>): Promise<T | 'never'> {
  const turns = async (): Promise<'never'> => {
    for (let turn = 0; turn < 20; turn++) await nextTurn();
    return 'never';
  };
  return Promise.race([result, turns()]);
}

const reasonOf = (error: Error): string => error.message.replace(/.* on it: /, '');

it.each<[votes: (string | null)[], needed: number, outcome: string, waitedFor: number, dissents: number[]]>([
  [['a', 'a', 'b'], 2, 'a', 2, [0, 0, 1]],
  [['b', 'a', 'a'], 2, 'a', 3, [1, 0, 0]],
  [[null, 'a', 'a'], 2, 'a', 3, [0, 0, 0]],
  [['b', 'a', 'a', 'a', 'a'], 3, 'a', 4, [1, 0, 0, 0, 0]],
  [['a', 'b', null], 2, 'e0 differs from e1; e2 failed', 3, [0, 0, 0]],
  [['a', null, null], 2, 'e1 failed; e2 failed', 3, [0, 0, 0]],
  [[null, null, 'a'], 2, 'e0 failed; e1 failed', 2, [0, 0, 0]],
])('of the votes %j, %i agree on: %s', async (votes, needed, outcome, waitedFor, dissents) => {
  const { quorum, answer, state, settled } = inOrder(votes, needed);
  const awaited: boolean[] = [];
  const vote = quorum.agreed('it', (endpoint, isAwaited) => answer(endpoint).finally(() => awaited.push(isAwaited())));
  const found = await orNever(vote.catch(reasonOf));
  expect([found, state.answered]).toEqual([outcome, waitedFor]);
  await settled();
  expect(awaited).toEqual(votes.map((_, at) => at < waitedFor));
  expect(quorum.endpoints.map(({ counts }) => counts.dissents)).toEqual(dissents);
});

it.each<[heads: (number | null)[], outcome: number | string, waitedFor: number]>([
  [[8, 8, 9], 8, 2],
  // Neither one that lags nor one that runs ahead chooses the block.
  [[1, 9, 9], 9, 3],
  [[9, 99, 9], 9, 3],
  [[7, 10, 9], 9, 3],
  [[9, null, 8], 8, 3],
  [[null, null, 9], 'e0 failed; e1 failed', 2],
])('of the heads %j, two have reached: %s', async (heads, outcome, waitedFor) => {
  const { quorum, answer, state } = inOrder(heads, 2);
  const head = quorum.reached('it', async (of) => ({ number: await answer(of), hash: filled(1), timestamp: 0 }));
  const found = await orNever(head.then(({ number }) => number, reasonOf));
  expect([found, state.answered]).toEqual([outcome, waitedFor]);
});
