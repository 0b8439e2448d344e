import { type AbiValue, type Call, contractFunction, type Hex } from '../../kms/policy/chain/abi.ts';
import type { View } from '../../kms/policy/chain/block.ts';
import type { Chain } from '../../kms/policy/chain/chain.ts';
import type { Quorum } from '../../kms/policy/chain/quorum.ts';
import { perObject } from '../../lib/async/per-object.ts';
import { PolicyError } from '../../lib/errors/policy-error.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import { type ContractHistory, readHistory } from './contract-history.ts';
import type { Scope } from './describe.ts';
import type { EventReader } from './event-reader.ts';
import type { EntryChange, RawCall } from './known-calls.ts';
import { type Operation, type Timelock, Timelocks, type WaitingOperation } from './timelock.ts';

export interface Finding {
  /** `missing` and `listed` come with a transaction; `pending` waits for confirmation. */
  readonly status: 'ok' | 'warning' | 'pending' | 'missing' | 'listed' | 'failed';
  readonly subject: string;
  readonly says: string;
}

export interface Step {
  readonly by: 'owner' | 'pendingOwner' | 'anybody';
  readonly to: Hex;
  readonly call: Call;
  /** For an entry: the epochs in which a waiting operation must make the change, to stand for this step. */
  readonly epochs?: readonly bigint[];
  /** In a timelock it gets an operation apart from the other steps, with this predecessor. Zero stands for none. */
  readonly apartAfter?: Hex;
  /** For a step that the command does not name. It is never the reason for a new operation. */
  readonly unasked?: {
    /** False if it is taken only from an operation that is waiting already. */
    readonly mayBeNew: boolean;
    readonly ifTaken: Finding;
    readonly ifLeft: Finding;
  };
}

/** Kept, since a timelock may govern hundreds of applications. */
const callsByTarget = perObject(({ operations }: Timelock) =>
  Map.groupBy(
    operations.flatMap((operation) => operation.calls.map(({ to, data }) => ({ operation, to, data }))),
    ({ to }) => to,
  ),
);

/** What a command has found at one pair of blocks, and the calls that would change it. */
export class Plan {
  readonly view: View;
  readonly quorum: Quorum;
  readonly events: EventReader;
  readonly timelocks: Timelocks;
  readonly findings: Finding[] = [];
  readonly steps: Step[] = [];
  /** All that the command asks for, needed or not. It executes no waiting operation that does anything else. */
  readonly asked = { entries: new Array<EntryChange & { readonly to: Hex }>(), calls: new Array<RawCall>() };
  /** Operations that must not run. */
  readonly cancellations: { readonly timelock: Hex; readonly id: Hex }[] = [];
  /** The application that was named or found. */
  appId: Hex | undefined;
  /** The endpoints that know later blocks than the view, in words. */
  newer: readonly string[] = [];
  readonly #histories: Map<Hex, Promise<ContractHistory>>;

  /** @param trunk the plan of which this is a branch */
  constructor(view: View, quorum: Quorum, events: EventReader, appId: Hex | undefined, trunk?: Plan) {
    this.view = view;
    this.quorum = quorum;
    this.events = events;
    this.timelocks = trunk?.timelocks ?? new Timelocks(view.head, events);
    this.appId = appId;
    this.#histories = trunk === undefined ? new Map() : trunk.#histories;
  }

  /** An empty plan at the same blocks, which shares the searches of this one. */
  branch(): Plan {
    return Object.assign(new Plan(this.view, this.quorum, this.events, this.appId, this), { newer: this.newer });
  }

  get scope(): Scope {
    return { head: this.view.head, kmsContract: this.view.config.kmsContract, appId: this.appId };
  }

  note(status: Finding['status'], subject: string, says: string): void {
    this.findings.push({ status, subject, says });
  }

  add(by: Step['by'], to: Hex, signature: string, ...args: AbiValue[]): void {
    const call = contractFunction(signature)(...args);
    this.steps.push({ by, to, call });
    this.asked.calls.push({ to, value: 0n, data: call.data });
  }

  /** Notes a call that the command asks for, whether or not it would change anything now. */
  accept(to: Hex, signature: string, ...args: AbiValue[]): void {
    this.asked.calls.push({ to, value: 0n, data: contractFunction(signature)(...args).data });
  }

  /** The calls to a contract that its timelocks have ever scheduled, the oldest first. */
  async scheduledCalls(contract: Hex): Promise<readonly { readonly operation: Operation; readonly data: Hex }[]> {
    return (await this.timelocks.governing(contract)).flatMap(
      (timelock) => callsByTarget(timelock).get(contract) ?? [],
    );
  }

  /** Those of them that are waiting. */
  async waitingCalls(contract: Hex): Promise<readonly { readonly operation: WaitingOperation; readonly data: Hex }[]> {
    return (await this.scheduledCalls(contract)).flatMap(({ operation, data }) =>
      operation.state === 'waiting' ? [{ operation, data }] : [],
    );
  }

  /** Notes that there is nothing to take back, which is `ok` only if no unseen operation can change that. */
  async noteAbsence(contract: Hex, subject: string, says: string): Promise<void> {
    const isKnown =
      this.newer.length === 0 && (await this.timelocks.governing(contract)).every(({ gap }) => gap === null);
    this.note(
      isKnown ? 'ok' : 'warning',
      subject,
      isKnown ? says : `${says}, but an operation that was not seen may change that`,
    );
  }

  historyOf(contract: Hex): Promise<ContractHistory> {
    const history = this.#histories.get(contract) ?? readHistory(this.view.head, this.events, contract);
    this.#histories.set(contract, history);
    return history;
  }

  /** Describes each search that the command needed, and that failed. */
  async gaps(): Promise<readonly string[]> {
    const histories = [...this.#histories].map(async ([address, history]) => ({ address, ...(await history) }));
    return [...(await this.timelocks.known()), ...(await Promise.all(histories))].flatMap(({ address, gap }) =>
      gap === null ? [] : [`${address} was not searched completely: ${gap}`],
    );
  }

  /** Notes what a getter says about an entry. @returns true when the entry has to be added */
  async lacks(to: Hex, getter: Call<boolean>, subject: string, entry: string): Promise<boolean> {
    const [atHead, isConfirmed] = await Promise.all([
      this.view.head.probe(to, getter),
      this.view.confirmed.probe(to, getter),
    ]);
    if (atHead === null) this.note('failed', subject, ownRules(to));
    else if (!atHead) this.note('missing', subject, entry);
    else if (isConfirmed === true) this.note('ok', subject, entry);
    else this.note('pending', subject, `${entry}: not confirmed yet`);
    return atHead === false;
  }
}

export function ownRules(contract: Hex): string {
  return `${contract} has no such list; a contract with rules of its own needs its own tools`;
}

export async function usingChain<T>(chain: Chain, work: (chain: Chain) => Promise<T>): Promise<T> {
  try {
    return await work(chain).finally(() => chain.close());
  } catch (error) {
    throw error instanceof PolicyError ? new CommandError('UNAVAILABLE', error.message) : error;
  }
}
