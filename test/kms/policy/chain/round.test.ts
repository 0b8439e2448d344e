import { expect, it } from 'vitest';
import type { View } from '../../../../src/kms/policy/chain/block.ts';
import type { Endpoint } from '../../../../src/kms/policy/chain/endpoint.ts';
import { couldNotAsk, Quorum } from '../../../../src/kms/policy/chain/quorum.ts';
import { confirmedByAll, type Question, Round } from '../../../../src/kms/policy/chain/round.ts';
import { NoVote } from '../../../../src/kms/policy/chain/votes.ts';
import { PolicyError } from '../../../../src/lib/errors/policy-error.ts';
import { refusedWith } from '../../../support/refused-with.ts';

/** All endpoints must agree. Each has its own head, and has confirmed the block two before it. */
function roundOf(...answers: [head: number, answer: string | Error][]) {
  const endpoints = answers.map((_, at) => ({ origin: `e${at}`, counts: { dissents: 0 } }) as Endpoint);
  const views = answers.map(
    async ([number]) => ({ head: { header: { number } }, confirmed: { header: { number: number - 2 } } }) as View,
  );
  const round = new Round(new Quorum(endpoints, endpoints.length), views, () => 0);
  const read = async ({ head }: View): Promise<string> => {
    const answer = answers.find(([number]) => number === head.header.number)?.[1];
    return typeof answer === 'string' ? answer : Promise.reject(answer);
  };
  return {
    agreed: (more: Partial<Question<string>> = {}) => round.agreed({ subject: 'it', read, ...more }),
    firstBallot: () => round.ballotOf(endpoints[0] as Endpoint, read),
  };
}

const refusal = (text: string) => new PolicyError('NOT_REGISTERED', text);

it('gives the answer at the newest head, and the block that all voters have confirmed', async () => {
  const found = await roundOf([8, 'yes 8'], [9, 'yes 9'], [7, 'yes 7']).agreed({ voteOf: (answer) => answer[0] });
  expect(found.answer).toBe('yes 9');
  expect(found.voters.map(({ origin }) => origin)).toEqual(['e2', 'e0', 'e1']);
  expect(confirmedByAll(found)).toBe(5);
});

it('takes refusals with one code for one vote, and gives that at the newest head', async () => {
  const newest = refusal('revoked');
  await expect(roundOf([9, newest], [8, refusal('unknown')]).agreed()).rejects.toBe(newest);
});

it.each<[string, string | Error, string | Error]>([
  ['two answers', 'yes', 'no'],
  ['two codes', refusal('no'), new PolicyError('BACKEND_ANSWER_INVALID', 'no')],
  ['a refusal and an answer that reads as its code', refusal('no'), 'NOT_REGISTERED'],
])('finds no quorum between %s', async (_, first, second) => {
  await expect(roundOf([8, first], [9, second]).agreed()).rejects.toEqual(
    refusedWith('BACKEND_CHAIN_UNAVAILABLE', 'differs from'),
  );
});

it('takes neither an outage nor a fault for a vote', async () => {
  await expect(roundOf([9, couldNotAsk('away')]).firstBallot()).rejects.toEqual(new NoVote('e0: away'));
  const fault = new Error('fault');
  await expect(roundOf([9, fault]).firstBallot()).rejects.toBe(fault);
});
