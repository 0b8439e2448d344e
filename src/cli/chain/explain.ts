// `dstack chain check --explain`: what a file for Safe's Transaction Builder would do.
import { messageChain } from '../../lib/errors/base.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { FormatError, tryRead } from '../../lib/errors/format-error.ts';
import { type Hex, ZERO_HASH } from '../../kms/policy/chain/abi.ts';
import { readInput } from '../command-io.ts';
import { terminalIo } from '../terminal-io.ts';
import type { CallWords } from './call-words.ts';
import { type Change, describeCall, describeCalls, type Scope, targetOf, utc } from './describe.ts';
import { argumentsOf, type RawCall } from './known-calls.ts';
import type { Plan } from './plan.ts';
import { MAX_BATCH_BYTES, readBatch, type SafeFile } from './safe-batch.ts';
import { CANCEL, idOf, type OperationState, proposalIn, stateOf, type Timelocks } from './timelock.ts';
import type { Role } from './transactions.ts';

/** One transaction of a file. `says` and `concern` are about the transaction itself, apart from its changes. */
export interface Explanation extends CallWords {
  readonly role: Role;
  readonly operation: Hex | null;
  readonly changes: readonly Change[];
}

/** Says what one value of a call is, or that a fleet's folder does not account for it. */
export interface Account {
  readonly status: 'ok' | 'warning' | 'failed';
  readonly says: string;
}

/** Gives the accounts of a call that was understood. */
export type Accountant = (call: Pick<RawCall, 'to' | 'data'>) => Promise<readonly Account[]>;

/** Opens the folder of this fleet.toml. */
export type AskFolder = (file: string, plan: Plan) => Promise<Accountant>;

/** @throws CommandError USAGE */
export async function readSafeFile(path: string): Promise<SafeFile> {
  const bytes = await readInput(path, terminalIo(), MAX_BATCH_BYTES).catch((error: unknown) => {
    throw new CommandError('USAGE', messageChain(error));
  });
  const batch = tryRead(() => readBatch(bytes));
  if (batch instanceof FormatError) throw new CommandError('USAGE', `${path} ${batch.message}`);
  return batch;
}

/** @param earlier the calls before it in the same file */
export async function explainCall(
  scope: Scope,
  timelocks: Timelocks,
  call: RawCall,
  earlier: readonly RawCall[],
): Promise<Explanation> {
  const { to, value, data } = call;
  const { kind, name } = await targetOf(scope, to);
  const found = proposalIn(data);
  const cancelled = kind === 'timelock' ? (argumentsOf(CANCEL, data)?.[0] as Hex | undefined) : undefined;
  const isPlain = kind === 'timelock' && value === 0n;
  const place = `${name}${value === 0n ? '' : `, and SEND ${value} WEI`}`;
  if (cancelled !== undefined) {
    const timelock = await timelocks.at(to);
    const operation = timelock?.operations.find(({ id }) => id === cancelled);
    const state = await stateOf(scope.head, to, cancelled);
    const content = operation === undefined ? 'its calls are UNKNOWN' : 'these changes are then NOT made';
    return {
      role: 'cancel',
      operation: cancelled,
      says: `cancel operation ${cancelled} in ${place}; ${stateInWords(scope, state, 'waiting')}; ${content}`,
      concern: isPlain && operation !== undefined ? 'routine' : 'unknown',
      changes: operation === undefined ? [] : await describeCalls(scope, operation),
    };
  }
  if (found === null || (kind !== 'timelock' && kind !== null))
    return {
      role: 'send',
      operation: null,
      says: 'make this call at once',
      concern: 'routine',
      changes: [await describeCall(scope, call)],
    };
  const { proposal, delay } = found;
  const id = idOf(proposal);
  const after = proposal.predecessor === ZERO_HASH ? '' : `, to run after operation ${proposal.predecessor}`;
  const isScheduledAtOnce = earlier.some((one) => {
    const other = one.to === to ? proposalIn(one.data) : null;
    return other?.delay === 0n && idOf(other.proposal) === id;
  });
  const parts = [
    delay === null
      ? `execute operation ${id} in ${place}${after}`
      : `schedule operation ${id} in ${place}, with a delay of ${delay} s${after}`,
    ...(kind === null
      ? []
      : isScheduledAtOnce && delay === null
        ? ['this file schedules it without a delay']
        : [stateInWords(scope, await stateOf(scope.head, to, id), delay === null ? 'waiting' : 'unscheduled')]),
    delay === null ? 'it makes these changes' : 'only its execution makes these changes',
  ];
  return {
    role: delay === null ? 'execute' : 'schedule',
    operation: id,
    says: parts.join('; '),
    concern: isPlain ? 'routine' : 'unknown',
    changes: await describeCalls(scope, proposal),
  };
}

/** @param needed the state in which the timelock accepts the call */
function stateInWords({ head }: Scope, found: OperationState, needed: OperationState['state']): string {
  const reverts = found.state === needed ? '' : ', so this would revert now';
  if (found.state !== 'waiting')
    return `${found.state === 'done' ? 'it has run already' : 'it is not scheduled'}${reverts}`;
  return `it is waiting until ${utc(found.readyAt)}${found.readyAt <= head.header.timestamp ? ', which has passed' : ''}${reverts}`;
}
