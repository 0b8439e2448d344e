// An operation that a timelock has scheduled never expires, so each withdrawal cancels those that would undo it.
import type { Hex } from '../../kms/policy/chain/abi.ts';
import { describeCall, describeWaiting } from './describe.ts';
import {
  ACTIVATE_ROOT,
  ALLOW_ANY_DEVICE,
  entryChangeIn,
  type RawCall,
  REGISTER_ROOT,
  selectorOf,
} from './known-calls.ts';
import type { ChainOptions } from './options.ts';
import type { Plan } from './plan.ts';
import { entriesOf, type Rows } from './rows.ts';
import type { Timelock, WaitingOperation } from './timelock.ts';

/**
 * Any call that names a revoked entry counts, unless it is known to leave the entry out of the closed epochs.
 * @param last the last epoch that is closed to the entries; by default all are
 */
export function cancelAdditions(plan: Plan, options: ChainOptions, last?: bigint): Promise<void> {
  const { kmsContract } = plan.view.config;
  const valuesOf = (kind: Rows['kind']): Hex[] => entriesOf({ kind }, options).map(({ value }) => value);
  // The permission for any device would let a revoked one in too.
  const ofApp = [
    ...valuesOf('app'),
    ...(options.anyDevice === true || options.device !== undefined ? [ALLOW_ANY_DEVICE] : []),
  ];
  const revoked = [
    { contract: kmsContract, values: valuesOf('root') },
    ...(options.appId === undefined ? [] : [{ contract: options.appId, values: ofApp }]),
  ].filter(({ values }) => values.length > 0);
  const undoes = ({ to, data }: RawCall): boolean => {
    if (!revoked.some(({ contract }) => contract === to)) return false;
    const change = entryChangeIn(data);
    if (change !== null && (!change.adds || (last !== undefined && (change.epochs?.first ?? 0n) > last))) return false;
    const names = (value: Hex): boolean => (change === null ? data.includes(value.slice(2)) : change.value === value);
    return revoked.some(({ contract, values }) => contract === to && values.some(names));
  };
  return cancel(
    plan,
    revoked.map(({ contract }) => contract),
    undoes,
  );
}

/** Cancels the registration of a root, its activation and its entries, which would otherwise go to its successor. */
export async function cancelRoot(plan: Plan, { contract, rootCount }: Rows, epoch: bigint): Promise<void> {
  const isRegistration = (data: Hex): boolean => data.startsWith(selectorOf(REGISTER_ROOT));
  // A registration names no epoch. Those that were scheduled first are taken to be for the epochs before this one.
  const earlier = (await plan.waitingCalls(contract))
    .filter(({ data }) => isRegistration(data))
    .slice(0, Math.max(0, Number(epoch - rootCount)));
  const undoes = ({ to, data }: RawCall): boolean => {
    if (to !== contract) return false;
    if (isRegistration(data)) return !earlier.some((call) => call.data === data);
    if (data.startsWith(selectorOf(ACTIVATE_ROOT))) return BigInt(`0x0${data.slice(10, 74)}`) >= epoch;
    const change = entryChangeIn(data);
    // The row of epoch 0 does not depend on a root.
    return change !== null && change.adds && epoch > 0n && (change.epochs?.last ?? 0n) >= epoch;
  };
  await cancel(plan, [contract], undoes);
}

async function cancel(plan: Plan, contracts: readonly Hex[], undoes: (call: RawCall) => boolean): Promise<void> {
  for (const timelock of await plan.timelocks.governing(...contracts)) {
    const cancelled = new Set(timelock.waiting.filter(({ calls }) => calls.some(undoes)));
    // These could not run, until somebody schedules their predecessor again.
    for (const { id } of cancelled)
      for (const operation of timelock.waiting) if (operation.predecessor === id) cancelled.add(operation);
    for (const operation of timelock.waiting)
      if (cancelled.has(operation)) await noteCancellation(plan, timelock, operation, undoes);
      else await warnOfUnknown(plan, operation, [...contracts, timelock.address]);
  }
}

async function noteCancellation(
  plan: Plan,
  { address }: Timelock,
  operation: WaitingOperation,
  undoes: (call: RawCall) => boolean,
): Promise<void> {
  const { id, calls, predecessor } = operation;
  const { when, changes } = await describeWaiting(plan.scope, address, operation);
  const reason = calls.some(undoes) ? 'would undo this' : `depends on operation ${predecessor}`;
  plan.note('listed', 'timelock', `operation ${id} is waiting, ${when}, and ${reason}; it is cancelled whole`);
  for (const [index, call] of calls.entries()) {
    const says = changes[index]?.says ?? '';
    if (undoes(call)) plan.note('listed', 'cancelled', says);
    else plan.note('warning', 'cancelled too', `${says}; schedule that again if you still want it`);
  }
  plan.cancellations.push({ timelock: address, id });
}

/** Nobody can say what new code, a new owner or an unknown call does to a revoked entry. */
async function warnOfUnknown(plan: Plan, { id, calls }: WaitingOperation, targets: readonly Hex[]): Promise<void> {
  for (const call of calls.filter(({ to }) => targets.includes(to))) {
    const { says, concern } = await describeCall(plan.scope, call);
    if (concern !== 'routine')
      plan.note('warning', 'timelock', `operation ${id} is not cancelled, and may undo this: ${says}`);
  }
}
