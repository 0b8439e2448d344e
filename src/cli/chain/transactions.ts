import { type Call, contractFunction, type Hex } from '../../kms/policy/chain/abi.ts';
import { accountOf } from './accounts.ts';
import { describeCalls } from './describe.ts';
import { operationsFor, type PlannedOperation } from './operations.ts';
import type { Plan, Step } from './plan.ts';
import { CANCEL, executionOf, idOf, schedulingOf, type Timelock } from './timelock.ts';

export type Role = 'cancel' | 'schedule' | 'execute' | 'send';

export interface Transaction {
  readonly role: Role;
  /** null when several accounts may send it. */
  readonly from: Hex | null;
  /** Who sends it, in words. */
  readonly sender: string;
  readonly to: Hex;
  readonly call: Call;
  /** Seconds until a timelock accepts it. */
  readonly waitSeconds: number;
  /** The operation that this transaction schedules or executes. */
  readonly operation: PlannedOperation | null;
  /** The calls of that operation, in words. */
  readonly changes: readonly string[];
}

const SENDERS = { cancel: 'a canceller', schedule: 'a proposer', execute: 'an executor' } as const;
const AT_ONCE = { waitSeconds: 0, operation: null, changes: [] } as const;

/** The steps of a plan as their senders have to send them. */
export async function transactionsOf(plan: Plan): Promise<readonly Transaction[]> {
  const bySender = new Map<Hex | null, Step[]>();
  for (const step of plan.steps) {
    const from = step.by === 'anybody' ? null : await accountOf(plan.view.head, step.to, step.by);
    if (from !== null || step.by === 'anybody') bySender.set(from, [...(bySender.get(from) ?? []), step]);
    else if (step.unasked === undefined)
      plan.note('failed', 'owner', `${step.to} has none, so nobody can call ${step.call.signature}`);
  }
  const transactions = plan.cancellations.map(({ timelock, id }) =>
    toTimelock('cancel', timelock, contractFunction(CANCEL)(id)),
  );
  const taken = new Set<Step>();
  for (const [from, steps] of bySender) {
    const timelock = from === null ? null : await plan.timelocks.at(from);
    if (timelock === null) {
      // Only a timelock can wait for an operation.
      for (const step of steps.filter(
        ({ unasked, apartAfter }) => unasked === undefined || (unasked.mayBeNew && apartAfter === undefined),
      )) {
        taken.add(step);
        transactions.push({ ...AT_ONCE, role: 'send', from, sender: from ?? 'anybody', to: step.to, call: step.call });
      }
      continue;
    }
    const operations = await operationsFor(plan, timelock, steps);
    for (const step of operations.flatMap((operation) => operation.steps)) taken.add(step);
    transactions.push(...(await throughTimelock(plan, timelock, operations)));
  }
  for (const step of plan.steps)
    if (step.unasked !== undefined) plan.findings.push(step.unasked[taken.has(step) ? 'ifTaken' : 'ifLeft']);
  return transactions;
}

function toTimelock(role: keyof typeof SENDERS, timelock: Hex, call: Call): Transaction {
  return { ...AT_ONCE, role, from: null, sender: `${SENDERS[role]} of timelock ${timelock}`, to: timelock, call };
}

async function throughTimelock(
  plan: Plan,
  { address, delay }: Timelock,
  operations: readonly PlannedOperation[],
): Promise<readonly Transaction[]> {
  const [schedulings, executions] = [new Array<Transaction>(), new Array<Transaction>()];
  for (const operation of operations) {
    const { proposal, readyAt, after } = operation;
    const changes = (await describeCalls(plan.scope, proposal)).map(({ says }) => says);
    const waitSeconds = readyAt === null ? Number(delay) : Math.max(0, readyAt - plan.view.head.header.timestamp);
    if (readyAt === null)
      schedulings.push({ ...toTimelock('schedule', address, schedulingOf(proposal, delay)), operation, changes });
    executions.push({ ...toTimelock('execute', address, executionOf(proposal)), waitSeconds, operation, changes });
    if (after !== null)
      plan.note(
        'warning',
        'timelock',
        `operation ${idOf(proposal)} can run only after operation ${after}; run this command again then`,
      );
  }
  return [...schedulings, ...executions];
}

/** True for an execution that reverts until another operation has run. */
export function isBlocked({ role, operation }: Transaction): boolean {
  return role === 'execute' && operation !== null && operation.after !== null;
}
