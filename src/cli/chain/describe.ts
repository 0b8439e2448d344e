// Calls and operations in words, with what the chain says about their targets.
import { type Hex, ZERO_HASH } from '../../kms/policy/chain/abi.ts';
import type { Block } from '../../kms/policy/chain/block.ts';
import { APP, KMS } from '../../kms/policy/chain/functions.ts';
import { accountOf, delayOf } from './accounts.ts';
import { callInWords, type CallWords, type ContractKind, unknownCall } from './call-words.ts';
import { inParallel } from './in-parallel.ts';
import type { RawCall } from './known-calls.ts';
import { type Proposal, stateOf, type WaitingOperation } from './timelock.ts';

/** The contracts that the reader cares about. */
export interface Scope {
  readonly head: Block;
  readonly kmsContract: Hex;
  readonly appId: Hex | undefined;
}

export interface Target {
  /** null for an account that is no known part of this policy. */
  readonly kind: ContractKind | null;
  readonly name: string;
  readonly isForeign: boolean;
}

export interface Change extends CallWords {
  readonly to: Hex;
  /** Wei, in decimal. */
  readonly value: string;
  readonly data: Hex;
}

export interface WaitingChange {
  readonly timelock: Hex;
  readonly id: Hex;
  /** UTC. */
  readonly readyAt: string;
  /** The operation that has yet to run before this one. */
  readonly after: Hex | null;
  readonly canRunNow: boolean;
  /** Such as "can run now". */
  readonly when: string;
  readonly changes: readonly Change[];
}

/** Anybody can register an application, so one counts as ours only if it was named or has an owner of ours. */
export async function targetOf({ head, kmsContract, appId }: Scope, address: Hex): Promise<Target> {
  if (address === kmsContract) return { kind: 'root', name: 'DstackKms', isForeign: false };
  if (address === appId) return { kind: 'app', name: `application ${address}`, isForeign: false };
  const owners = await ownersOf(head, kmsContract, ...(appId === undefined ? [] : [appId]));
  if (owners.includes(address) && (await delayOf(head, address)) !== null)
    return { kind: 'timelock', name: `timelock ${address}`, isForeign: false };
  const isForeign = !(await ownersOf(head, address)).some((owner) => owners.includes(owner));
  if ((await head.probe(kmsContract, KMS.registeredApps(address))) === true)
    return { kind: 'app', name: `${isForeign ? "ANOTHER OWNER'S " : ''}application ${address}`, isForeign };
  // After a move to a new DstackKms, the same owner still governs the old one and its applications.
  if (!isForeign && (await head.probe(address, APP.allowAnyDevice)) !== null)
    return { kind: 'app', name: `application ${address}, which this DstackKms does not know`, isForeign };
  if (!isForeign && (await head.probe(address, KMS.appImplementation)) !== null)
    return { kind: 'root', name: `ANOTHER DstackKms of the same owner, ${address}`, isForeign };
  return { kind: null, name: `FOREIGN ADDRESS ${address}`, isForeign: true };
}

async function ownersOf(head: Block, ...contracts: readonly Hex[]): Promise<readonly Hex[]> {
  const roles = contracts.flatMap((one) => [accountOf(head, one, 'owner'), accountOf(head, one, 'pendingOwner')]);
  return (await Promise.all(roles)).filter((account) => account !== null);
}

export async function describeCall(scope: Scope, { to, value, data }: RawCall): Promise<Change> {
  const { kind, name, isForeign } = await targetOf(scope, to);
  const { says, concern } =
    kind === null ? { says: unknownCall(data), concern: 'unknown' as const } : callInWords(kind, data);
  const payment = `SEND ${value} WEI`;
  const action = value === 0n ? says : data === '0x' ? payment : `${payment} and ${says}`;
  const isUnderstood = !isForeign && value === 0n;
  return { to, value: String(value), data, says: `${name}: ${action}`, concern: isUnderstood ? concern : 'unknown' };
}

export function describeCalls(scope: Scope, { calls }: Pick<Proposal, 'calls'>): Promise<readonly Change[]> {
  return inParallel(calls, (call) => describeCall(scope, call));
}

export async function describeWaiting(
  scope: Scope,
  timelock: Hex,
  operation: WaitingOperation,
): Promise<WaitingChange> {
  const { id, readyAt, predecessor } = operation;
  const after = await unfinished(scope.head, timelock, predecessor);
  const isDue = readyAt <= scope.head.header.timestamp;
  const conditions = [
    ...(isDue ? [] : [`from ${utc(readyAt)}`]),
    ...(after === null ? [] : [`once operation ${after} has run`]),
  ];
  return {
    timelock,
    id,
    readyAt: utc(readyAt),
    after,
    canRunNow: conditions.length === 0,
    when: `can run ${conditions.join(', ') || 'now'}`,
    changes: await describeCalls(scope, operation),
  };
}

/** Returns the predecessor of an operation, unless there is none or it has run. */
export async function unfinished(head: Block, timelock: Hex, predecessor: Hex): Promise<Hex | null> {
  return predecessor === ZERO_HASH || (await stateOf(head, timelock, predecessor)).state === 'done'
    ? null
    : predecessor;
}

/** A proposer can choose a delay that no calendar reaches. */
export function utc(seconds: number): string {
  const date = new Date(seconds * 1000);
  return Number.isNaN(date.getTime()) ? 'a time too distant to name' : date.toISOString().replace('.000Z', 'Z');
}
