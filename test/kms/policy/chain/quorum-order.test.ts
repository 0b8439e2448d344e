// Endpoints answer in the order in which they are listed, and null stands for a failure.
import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, it } from 'vitest';
import type { Endpoint } from '../../../../src/kms/policy/chain/endpoint.ts';
import { Quorum } from '../../../../src/kms/policy/chain/quorum.ts';

function inOrder<T>(answers: readonly (T | null)[], needed: number) {
  const endpoints = answers.map((_, at) => ({ origin: `e${at}`, counts: { dissents: 0 } }) as Endpoint);
  let last: Promise<unknown> = Promise.resolve();
  const state = { answered: 0 };
  const answer = async (endpoint: Endpoint): Promise<T> => {
    await (last = last.then(() => nextTurn()));
    state.answered++;
    return answers[endpoints.indexOf(endpoint)] ?? Promise.reject(new Error(`${endpoint.origin} failed`));
  };
  const settled = async () => void (await last.then(() => nextTurn()));
  return { quorum: new Quorum(endpoints, needed), answer, state, settled };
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
