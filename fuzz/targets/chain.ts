import { callInWords } from '../../src/cli/chain/call-words.ts';
import { readEvents } from '../../src/cli/chain/events.ts';
import { originOfBatch, readBatch } from '../../src/cli/chain/safe-batch.ts';
import { proposalIn } from '../../src/cli/chain/timelock.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { readJson } from '../../src/lib/encoding/json.ts';
import { printable } from '../../src/lib/encoding/printable.ts';
import { FormatError, tryRead } from '../../src/lib/errors/format-error.ts';
import { PolicyError } from '../../src/lib/errors/policy-error.ts';
import { type Hex, revertReason } from '../../src/kms/policy/chain/abi.ts';
import { epochCall, oldCall, type DecisionRequest } from '../../src/kms/policy/chain/requests.ts';
import { NoVote, readCall, readHeader, readQuantity } from '../../src/kms/policy/chain/votes.ts';
import { mutateJson } from '../engine/codec-mutator.ts';
import { anyOf, textOf } from '../engine/properties.ts';
import { check, type Target } from '../engine/target.ts';

const refusals = new Set(['BACKEND_ANSWER_INVALID']);
const question: DecisionRequest = {
  as: 'app',
  operation: 'app_get_key',
  info: {
    teeVariant: 'dstack-tdx',
    mrAggregated: '',
    osImageHash: '',
    mrSystem: '',
    appId: '',
    composeHash: '',
    instanceId: '',
    deviceId: '',
    keyProviderInfo: '',
    tcbStatus: '',
    advisoryIds: [],
  },
};
const calls = [oldCall(question), epochCall(question)];

function checkReason(reason: string): void {
  check(reason === printable(reason) && reason.length <= 1200, 'a reason is printable and short');
}

const refusing = (read: () => unknown) => (): void => {
  try {
    read();
  } catch (error) {
    throw error instanceof NoVote || error instanceof FormatError
      ? new PolicyError('BACKEND_ANSWER_INVALID', error.message)
      : error;
  }
};

function checkWords(data: Hex): void {
  for (const call of [data, ...(proposalIn(data)?.proposal.calls ?? []).map((inner) => inner.data)])
    for (const kind of ['root', 'app', 'timelock'] as const) checkReason(callInWords(kind, call).says);
}

/** The input as a JSON-RPC response, as the result of a decision, as revert data, as call data and as a Safe's file. */
export const target: Target = {
  maxLength: 1 << 12,
  refusals,
  dictionary: [Buffer.from('08c379a0', 'hex')],
  mutators: [mutateJson],
  run: (input) => {
    const data: Hex = `0x${hex(input)}`;
    checkReason(revertReason(data));
    checkWords(data);
    originOfBatch(input);
    if (proposalIn(data) !== null) return;
    const response = tryRead(() => readJson(textOf(input)));
    anyOf(refusals, [
      ...calls.map((call) => refusing(() => checkReason(call.decode(data).reason))),
      ...[readCall, readHeader, readQuantity, readEvents].map((read) => refusing(() => read(response))),
      refusing(() => readBatch(input).calls.forEach((call) => checkWords(call.data))),
    ]);
  },
};
