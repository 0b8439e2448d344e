// The one reader of OpenZeppelin's TimelockController. It can list its operations only through its events.
import { keccak_256 } from '@noble/hashes/sha3.js';
import { hex } from '../../lib/encoding/hex.ts';
import { type AbiValue, type Call, contractFunction, type Hex, keccak, ZERO_HASH } from '../../kms/policy/chain/abi.ts';
import type { Block } from '../../kms/policy/chain/block.ts';
import { accountOf, delayOf } from './accounts.ts';
import type { EventReader } from './event-reader.ts';
import { addressIn, type ChainEvent } from './events.ts';
import { inParallel } from './in-parallel.ts';
import { argumentsOf, decodeExactly, type RawCall } from './known-calls.ts';

const SINGLE = 'address,uint256,bytes,bytes32,bytes32';
const BATCH = 'address[],uint256[],bytes[],bytes32,bytes32';
export const CANCEL = 'cancel(bytes32)';
const TIMESTAMP = contractFunction<[Hex], bigint>('getTimestamp(bytes32)', 'uint256');
const EVENTS = {
  scheduled: keccak('CallScheduled(bytes32,uint256,address,uint256,bytes,bytes32,uint256)'),
  salt: keccak('CallSalt(bytes32,bytes32)'),
  executed: keccak('CallExecuted(bytes32,uint256,address,uint256,bytes)'),
  cancelled: keccak('Cancelled(bytes32)'),
  delay: keccak('MinDelayChange(uint256,uint256)'),
  role: keccak('RoleGranted(bytes32,address,address)'),
};

/** The arguments with which a timelock schedules or executes an operation. */
export interface Proposal {
  readonly calls: readonly RawCall[];
  /** The operation that must have run before; zero for none. */
  readonly predecessor: Hex;
  readonly salt: Hex;
  readonly isBatch: boolean;
}

/** A timelock does not tell a cancelled operation from one that was never scheduled. */
export type OperationState =
  | { readonly state: 'unscheduled' | 'done' }
  | { readonly state: 'waiting'; /** Unix seconds. */ readonly readyAt: number };

/** Timelocks before OpenZeppelin 4.9 publish no salt, so `idOf` an operation may differ from its `id`. */
export type Operation = Proposal &
  OperationState & { readonly id: Hex; /** The block of its newest event. */ readonly block: number };
export type WaitingOperation = Operation & { readonly state: 'waiting' };

export interface Timelock {
  readonly address: Hex;
  /** Seconds. */
  readonly delay: bigint;
  /** All that were found, the oldest first. */
  readonly operations: readonly Operation[];
  readonly waiting: readonly WaitingOperation[];
  /** Every role that was ever given. */
  readonly grants: readonly { readonly role: Hex; readonly account: Hex }[];
  /** Says why there may be other operations and roles; null if there are none. */
  readonly gap: string | null;
}

/** The timelocks at one block. Each is read once. */
export class Timelocks {
  readonly #head: Block;
  readonly #reader: EventReader;
  readonly #byAccount = new Map<Hex, Promise<Timelock | null>>();

  constructor(head: Block, reader: EventReader) {
    this.#head = head;
    this.#reader = reader;
  }

  /** null unless the account is a timelock. */
  at(account: Hex): Promise<Timelock | null> {
    const timelock = this.#byAccount.get(account) ?? readTimelock(this.#head, this.#reader, account);
    this.#byAccount.set(account, timelock);
    return timelock;
  }

  /** Those that own these contracts, or have been offered the ownership. */
  async governing(...contracts: readonly Hex[]): Promise<readonly Timelock[]> {
    const roles = contracts.flatMap((one) => [
      accountOf(this.#head, one, 'owner'),
      accountOf(this.#head, one, 'pendingOwner'),
    ]);
    const accounts = new Set((await Promise.all(roles)).filter((account) => account !== null));
    return (await inParallel(accounts, (account) => this.at(account))).filter((timelock) => timelock !== null);
  }

  /** Those that were asked for so far. */
  async known(): Promise<readonly Timelock[]> {
    return (await Promise.all(this.#byAccount.values())).filter((timelock) => timelock !== null);
  }
}

async function readTimelock(head: Block, reader: EventReader, address: Hex): Promise<Timelock | null> {
  const delay = await delayOf(head, address);
  if (delay === null) return null;
  const { events, shown, gap } = await reader.search({
    address,
    kinds: Object.values(EVENTS),
    head: head.header.number,
    hasCreation: (page) => hasCreation(address, page),
  });
  const executed = new Set(events.flatMap(({ topics: [kind, id] }) => (kind === EVENTS.executed ? [id] : [])));
  const blocks = new Map(events.map(({ topics: [, id], block }) => [id, block]));
  const { proposals, isWhole } = proposalsIn(events);
  // One provider's word is enough for an operation that waits, since its id is the hash of its calls.
  const unconfirmed = new Map(
    shown.flatMap((own) =>
      [...proposalsIn(own).proposals].filter(([id, one]) => !proposals.has(id) && idOf(one) === id),
    ),
  );
  const found = await inParallel([...proposals, ...unconfirmed], async ([id, proposal]): Promise<Operation> => ({
    ...proposal,
    id,
    block: blocks.get(id) ?? 0,
    ...(executed.has(id) ? { state: 'done' } : await stateOf(head, address, id)),
  }));
  const operations = found.filter(({ id, state }) => state === 'waiting' || proposals.has(id));
  const waiting = operations.filter((operation) => operation.state === 'waiting');
  const grants = shown
    .flat()
    .flatMap(({ topics: [kind, role = ZERO_HASH, account = ZERO_HASH] }) =>
      kind === EVENTS.role ? [{ role, account: addressIn(account) }] : [],
    );
  return { address, delay, operations, waiting, grants, gap: gap ?? (isWhole ? null : 'some events cannot be read') };
}

/** The constructor makes the timelock its own administrator, and changes the delay from 0. */
function hasCreation(timelock: Hex, events: readonly ChainEvent[]): boolean {
  const grants = events.filter(({ topics }) => topics[0] === EVENTS.role && addressIn(topics[2]) === timelock);
  return events.some(
    ({ topics, data, block }) =>
      topics[0] === EVENTS.delay && data.startsWith(ZERO_HASH) && grants.some((grant) => grant.block === block),
  );
}

function proposalsIn(events: readonly ChainEvent[]): { proposals: Map<Hex, Proposal>; isWhole: boolean } {
  const parts = new Map<Hex, { calls: RawCall[]; predecessor: Hex; salt: Hex }>();
  let isWhole = true;
  for (const { topics, data } of events) {
    const [kind, id = ZERO_HASH, position] = topics;
    const known = parts.get(id);
    if (kind === EVENTS.salt && known !== undefined && data.length === 66) known.salt = data;
    if (kind !== EVENTS.scheduled) continue;
    const values = decodeExactly('address,uint256,bytes,bytes32,uint256', data);
    if (values === null) {
      isWhole = false;
      continue;
    }
    const [to, value, callData, predecessor] = values as readonly [Hex, bigint, Hex, Hex];
    const call = { to, value, data: callData };
    if (position !== ZERO_HASH && known !== undefined) known.calls.push(call);
    else {
      // A cancelled operation can be scheduled again, and is then the newest.
      parts.delete(id);
      parts.set(id, { calls: [call], predecessor, salt: ZERO_HASH });
    }
  }
  const proposals = [...parts].map(([id, part]): [Hex, Proposal] => [
    id,
    { ...part, isBatch: part.calls.length > 1 || idOf({ ...part, isBatch: true }) === id },
  ]);
  return { proposals: new Map(proposals), isWhole };
}

export async function stateOf(head: Block, timelock: Hex, id: Hex): Promise<OperationState> {
  const time = await head.read(timelock, TIMESTAMP(id));
  return time > 1n ? { state: 'waiting', readyAt: Number(time) } : { state: time === 1n ? 'done' : 'unscheduled' };
}

export function idOf(proposal: Proposal): Hex {
  return `0x${hex(keccak_256(Buffer.from(executionOf(proposal).data.slice(10), 'hex')))}`;
}

export function executionOf(proposal: Proposal): Call {
  return contractFunction(signatureOf('execute', proposal.isBatch))(...valuesOf(proposal));
}

export function schedulingOf(proposal: Proposal, delay: bigint): Call {
  return contractFunction(signatureOf('schedule', proposal.isBatch))(...valuesOf(proposal), delay);
}

/** The reverse of `executionOf` and `schedulingOf`. `delay` is null for an execution. */
export function proposalIn(data: Hex): { readonly proposal: Proposal; readonly delay: bigint | null } | null {
  for (const verb of ['schedule', 'execute'] as const)
    for (const isBatch of [true, false]) {
      const args = argumentsOf(signatureOf(verb, isBatch), data);
      if (args === null) continue;
      const [targets, values, payloads] = args.slice(0, 3).map((one) => [one].flat()) as [Hex[], bigint[], Hex[]];
      if (values.length !== targets.length || payloads.length !== targets.length) return null;
      const [predecessor, salt, delay = null] = args.slice(3) as [Hex, Hex, bigint?];
      const calls = targets.map((to, index) => ({ to, value: values[index] ?? 0n, data: payloads[index] ?? '0x' }));
      return { proposal: { calls, predecessor, salt, isBatch }, delay };
    }
  return null;
}

function signatureOf(verb: 'schedule' | 'execute', isBatch: boolean): string {
  return `${verb}${isBatch ? `Batch(${BATCH}` : `(${SINGLE}`}${verb === 'schedule' ? ',uint256' : ''})`;
}

function valuesOf({ calls, predecessor, salt, isBatch }: Proposal): AbiValue[] {
  const columns = [calls.map(({ to }) => to), calls.map(({ value }) => value), calls.map(({ data }) => data)];
  return [...(isBatch ? columns : columns.flat()), predecessor, salt];
}
