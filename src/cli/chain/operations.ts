// Finds the operations that a timelock needs for some steps: those that wait already, or else new ones.
import { type Hex, ZERO_HASH } from '../../kms/policy/chain/abi.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { unfinished } from './describe.ts';
import {
  ANY_DEVICE,
  argumentsOf,
  type EntryChange,
  entryChangeIn,
  type RawCall,
  reaches,
  REGISTER_ROOT,
} from './known-calls.ts';
import type { Plan, Step } from './plan.ts';
import { isSameEntry } from './rows.ts';
import { idOf, type Operation, type Proposal, stateOf, type Timelock, type WaitingOperation } from './timelock.ts';

const MAX_SALT = 256;

export interface PlannedOperation {
  readonly proposal: Proposal;
  /** Unix seconds; null if it has yet to be scheduled. */
  readonly readyAt: number | null;
  /** The steps that it stands for. */
  readonly steps: readonly Step[];
  /** The operation that has yet to run before it. */
  readonly after: Hex | null;
  /** True if it only does sooner a part of what a new operation does. */
  readonly isAhead: boolean;
}

export async function operationsFor(
  plan: Plan,
  timelock: Timelock,
  steps: readonly Step[],
): Promise<readonly PlannedOperation[]> {
  const { head } = plan.view;
  const ours = await ownOperations(plan, timelock);
  const planned: PlannedOperation[] = [];
  const push = async (
    proposal: Proposal,
    readyAt: number | null,
    own: readonly Step[],
    isAhead = false,
  ): Promise<void> => {
    const after = await unfinished(head, timelock.address, proposal.predecessor);
    planned.push({ proposal, readyAt, steps: own, after, isAhead });
  };
  const waiting = coveringOperations(ours, steps);
  const isCovered = (step: Step): boolean => [...waiting.values()].some((covered) => covered.includes(step));
  const groups = [...Map.groupBy(steps, ({ apartAfter }) => apartAfter)];
  const lacksAsked = (group: readonly Step[]): boolean =>
    group.some((step) => step.unasked === undefined && !isCovered(step));
  // New operations have all the steps of their group, so that they do not depend on somebody else's proposal.
  const fresh = new Set<Step>();
  for (const [predecessor, group] of groups) {
    const accompanies =
      predecessor !== undefined &&
      lacksAsked(steps) &&
      group.some((step) => step.unasked?.mayBeNew === true && !isCovered(step));
    if (!lacksAsked(group) && !accompanies) continue;
    const wanted = group.filter(({ unasked }) => unasked?.mayBeNew ?? true);
    // A root that is registered twice takes two epochs.
    const registration = timelock.waiting.find((one) =>
      wanted.some((step) => isRegistration(step) && covers(one, step)),
    );
    const own = wanted.filter((step) => registration === undefined || !covers(registration, step));
    if (registration !== undefined && !ours.includes(registration))
      plan.note(
        'warning',
        'timelock',
        `operation ${registration.id} registers this root, but does more than this command asks for; execute it with the command that scheduled it`,
      );
    if (own.length === 0) continue;
    const { proposal, readyAt } = await nextOperation(
      plan,
      timelock,
      own,
      registration?.id ?? predecessor ?? ZERO_HASH,
    );
    await push(proposal, readyAt, own);
    for (const step of own) fresh.add(step);
  }
  for (const [operation, covered] of waiting) {
    if (planned.some(({ proposal }) => idOf(proposal) === operation.id)) continue;
    const remaining = covered.filter((step) => !fresh.has(step));
    if (remaining.length > 0) await push(operation, operation.readyAt, remaining);
  }
  // A revocation must not wait a second delay because an epoch has been added, so the first one is executed meanwhile.
  for (const operation of ours) {
    const shortened = [...fresh].filter((step) => revokesPart(operation, step));
    if (shortened.length > 0 && !planned.some(({ proposal }) => idOf(proposal) === operation.id))
      await push(operation, operation.readyAt, [], true);
  }
  return planned;
}

/** The waiting operations that can still run, and do nothing but what the command asks for. */
async function ownOperations(plan: Plan, { address, waiting }: Timelock): Promise<readonly WaitingOperation[]> {
  const own: WaitingOperation[] = [];
  for (const operation of waiting) {
    const { id, calls, predecessor } = operation;
    if (idOf(operation) !== id || !calls.every((call) => isAsked(plan, call))) continue;
    if (plan.cancellations.some((cancelled) => cancelled.id === id)) continue;
    if (predecessor === ZERO_HASH || (await stateOf(plan.view.head, address, predecessor)).state !== 'unscheduled')
      own.push(operation);
  }
  return own;
}

function isAsked({ asked }: Plan, { to, value, data }: RawCall): boolean {
  const change = entryChangeIn(data);
  if (value !== 0n) return false;
  if (change === null) return asked.calls.some((call) => call.to === to && call.data === data);
  return asked.entries.some((entry) => entry.to === to && isWithin(change, entry));
}

function isWithin(change: EntryChange, bounds: EntryChange): boolean {
  if (!isSameEntry(change, bounds) || change.adds !== bounds.adds) return false;
  if (change.epochs === null || bounds.epochs === null) return change.epochs === bounds.epochs;
  const { first, last } = change.epochs;
  return first <= last && reaches(bounds, first) && reaches(bounds, last);
}

/** Chooses few operations, each with the steps that it stands for. Of two that do as much, the older one is taken. */
function coveringOperations(
  operations: readonly WaitingOperation[],
  steps: readonly Step[],
): ReadonlyMap<WaitingOperation, readonly Step[]> {
  const chosen = new Map<WaitingOperation, readonly Step[]>();
  for (let open = steps; ;) {
    const candidates = operations.map((operation) => ({
      operation,
      covered: open.filter((step) => covers(operation, step)),
    }));
    const [best] = candidates.toSorted((a, b) => b.covered.length - a.covered.length);
    if (best === undefined || best.covered.length === 0) break;
    chosen.set(best.operation, best.covered);
    open = open.filter((step) => !best.covered.includes(step));
  }
  return new Map([...chosen].sort(([a], [b]) => operations.indexOf(a) - operations.indexOf(b)));
}

function covers(operation: Proposal, step: Step): boolean {
  if (step.epochs === undefined)
    return operation.calls.some(({ to, data }) => to === step.to && data === step.call.data);
  return step.epochs.every((epoch) => changesIn(operation, step, epoch));
}

function revokesPart(operation: Proposal, step: Step): boolean {
  return (
    entryChangeIn(step.call.data)?.adds === false &&
    (step.epochs ?? []).some((epoch) => changesIn(operation, step, epoch))
  );
}

/** True if the operation adds or removes the step's entry in this epoch, as the step would. */
function changesIn({ calls }: Proposal, step: Step, epoch: bigint): boolean {
  const wanted = entryChangeIn(step.call.data);
  return calls.some(({ to, data }) => {
    const change = to === step.to ? entryChangeIn(data) : null;
    return change !== null && isSameEntry(change, wanted) && change.adds === wanted?.adds && reaches(change, epoch);
  });
}

/** The last operation on one of these steps, if it shows that somebody has decided against the step. */
export function vetoOf({ operations }: Timelock, steps: readonly Step[]): Operation | undefined {
  const ended = operations.filter(({ state }) => state !== 'waiting').toSorted((a, b) => a.block - b.block);
  const vetoes = steps.flatMap((step) => {
    const last = ended.findLast((one) => covers(one, step) || (one.state === 'done' && reverses(one, step)));
    return last === undefined || (last.state === 'done' && covers(last, step)) ? [] : [last];
  });
  return ended.findLast((one) => vetoes.includes(one));
}

function reverses({ calls }: Proposal, step: Step): boolean {
  const wanted = entryChangeIn(step.call.data);
  return calls.some(({ to, data }) => {
    if (to !== step.to) return false;
    if (wanted === null)
      return argumentsOf(ANY_DEVICE, step.call.data) !== null && argumentsOf(ANY_DEVICE, data) !== null;
    const change = entryChangeIn(data);
    return isSameEntry(wanted, change) && change?.adds !== wanted.adds;
  });
}

function isRegistration({ call }: Step): boolean {
  return argumentsOf(REGISTER_ROOT, call.data) !== null;
}

/**
 * An operation runs only once. Its salt is the first unused one, so a later run finds what an earlier one scheduled,
 * even where the providers show no events.
 */
export async function nextOperation(
  plan: Plan,
  { address }: Timelock,
  steps: readonly Step[],
  predecessor: Hex,
): Promise<Pick<PlannedOperation, 'proposal' | 'readyAt'>> {
  const calls = steps.map(({ to, call }) => ({ to, value: 0n, data: call.data }));
  for (let count = 0; count < MAX_SALT; count++) {
    const proposal: Proposal = { calls, predecessor, salt: `0x${count.toString(16).padStart(64, '0')}`, isBatch: true };
    const found = await stateOf(plan.view.head, address, idOf(proposal));
    if (found.state !== 'done') return { proposal, readyAt: found.state === 'waiting' ? found.readyAt : null };
  }
  throw new CommandError('REFUSED', `timelock ${address} has run these same calls ${MAX_SALT} times`);
}
