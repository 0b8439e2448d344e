import { type AbiValue, type Call, contractFunction, type Hex, ZERO_HASH } from '../../kms/policy/chain/abi.js';
import { CommandError } from '../../lib/errors/command-error.js';
import { accountOf, delayOf } from './owners.js';
import type { Plan, Step } from './plan.js';

export interface Transaction {
  /** null when several accounts may send it. */
  readonly from: Hex | null;
  /** Who sends it, in words. */
  readonly sender: string;
  readonly to: Hex;
  readonly call: Call;
  /** Seconds until a timelock accepts it. */
  readonly waitSeconds: number;
  /** The calls that a timelock makes for it. */
  readonly inner: readonly Step[];
}

const BATCH = 'address[],uint256[],bytes[],bytes32,bytes32';
const operationId = contractFunction<AbiValue[], Hex>(`hashOperationBatch(${BATCH})`, 'bytes32');
export const readyAt = contractFunction<[Hex], bigint>('getTimestamp(bytes32)', 'uint256');
const schedule = contractFunction(`scheduleBatch(${BATCH},uint256)`);
const execute = contractFunction(`executeBatch(${BATCH})`);
const cancel = contractFunction('cancel(bytes32)');
const UNSCHEDULED = 0n;
export const DONE = 1n;
const MAX_SALT = 256;

/** The steps of a plan as their senders have to send them. */
export async function transactionsOf(plan: Plan): Promise<readonly Transaction[]> {
  const bySender = new Map<Hex | null, Step[]>();
  for (const step of plan.steps) {
    const from = step.by === 'anybody' ? null : await accountOf(plan, step.to, step.by);
    if (from === null && step.by !== 'anybody')
      plan.note('failed', 'owner', `${step.to} has none, so nobody can call ${step.call.signature}`);
    else bySender.set(from, [...(bySender.get(from) ?? []), step]);
  }
  const transactions = plan.cancellations.map(({ timelock, id }) => toTimelock('a canceller', timelock, cancel(id)));
  for (const [from, steps] of bySender) {
    const delay = from === null ? null : await delayOf(plan, from);
    if (from !== null && delay !== null) transactions.push(...(await throughTimelock(plan, from, delay, steps)));
    else
      transactions.push(
        ...steps.map(({ to, call }) => ({ from, sender: from ?? 'anybody', to, call, waitSeconds: 0, inner: [] })),
      );
  }
  return transactions;
}

function toTimelock(role: string, timelock: Hex, call: Call, inner: readonly Step[] = []): Transaction {
  return { from: null, sender: `${role} of timelock ${timelock}`, to: timelock, call, waitSeconds: 0, inner };
}

/** An operation runs only once. Its salt is the first unused one, so a later run finds what an earlier one scheduled. */
async function throughTimelock(
  plan: Plan,
  timelock: Hex,
  delay: bigint,
  inner: readonly Step[],
): Promise<Transaction[]> {
  const { head } = plan.view;
  for (let salt = 0; salt < MAX_SALT; salt++) {
    const operation = [
      inner.map(({ to }) => to),
      inner.map(() => 0n),
      inner.map(({ call }) => call.data),
      ZERO_HASH,
      `0x${salt.toString(16).padStart(64, '0')}`,
    ];
    const time = await head.read(timelock, readyAt(await head.read(timelock, operationId(...operation))));
    if (time === DONE) continue;
    const wait = time === UNSCHEDULED ? Number(delay) : Math.max(0, Number(time) - head.header.timestamp);
    const execution = { ...toTimelock('an executor', timelock, execute(...operation), inner), waitSeconds: wait };
    if (time !== UNSCHEDULED) return [execution];
    return [toTimelock('a proposer', timelock, schedule(...operation, delay), inner), execution];
  }
  throw new CommandError('REFUSED', `timelock ${timelock} has run these same calls ${MAX_SALT} times`);
}
