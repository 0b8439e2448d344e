import { expect, it } from 'vitest';
import { callInWords } from '../../../../src/cli/chain/call-words.ts';
import { proposalIn } from '../../../../src/cli/chain/timelock.ts';
import type { Hex } from '../../../../src/kms/policy/chain/abi.ts';
import { recorded, type RecordedTransaction } from '../../../support/chain/exchanges.ts';

const isKnown = (data: Hex): boolean =>
  (['root', 'app'] as const).some((kind) => callInWords(kind, data).concern !== 'unknown');

it("has words for every transaction that was recorded with upstream's contracts", () => {
  const transactions = recorded<RecordedTransaction>('transactions');
  expect(transactions.length).toBeGreaterThan(30);
  const unknown = transactions.filter(
    ({ data }) => !(proposalIn(data)?.proposal.calls ?? [{ data }]).every((call) => isKnown(call.data)),
  );
  expect(unknown.map((one) => one.function)).toEqual([]);
});
