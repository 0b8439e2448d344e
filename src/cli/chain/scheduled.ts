import * as AbiParameters from 'ox/AbiParameters';
import { isJsonObject } from '../../lib/encoding/json-fields.js';
import { PolicyError } from '../../lib/errors/policy-error.js';
import { contractFunction, type Hex, keccak } from '../../kms/policy/chain/abi.js';
import type { Quorum } from '../../kms/policy/chain/quorum.js';
import { NoVote, readBytes, resultOf } from '../../kms/policy/chain/votes.js';
import { REMOVALS } from './lists.js';
import type { ChainOptions } from './options.js';
import { accountOf, delayOf } from './owners.js';
import type { Plan } from './plan.js';
import { DONE, readyAt } from './transactions.js';

const CALL_SCHEDULED = keccak('CallScheduled(bytes32,uint256,address,uint256,bytes,bytes32,uint256)');
const EVENT_DATA = AbiParameters.from('address,uint256,bytes,bytes32,uint256');
const ALLOW_ANY_DEVICE = contractFunction('setAllowAnyDevice(bool)')(true).data;
/** Blocks to search, in turn: many providers limit the range of a search. */
const RANGES = [Infinity, 10_000, 1_000];

interface ScheduledCall {
  readonly id: Hex;
  readonly target: Hex;
  readonly data: Hex;
}

/**
 * An operation that a timelock has scheduled never expires, and would bring a revoked entry back. Any call that names
 * the entry counts, unless it is known to remove it.
 */
export async function cancelScheduled(plan: Plan, quorum: Quorum, options: ChainOptions): Promise<void> {
  const { osImage = [], mrAggregated = [], kmsDevice = [], appId, composeHash = [], device = [] } = options;
  const ofApp = [...composeHash, ...device, ...(options.anyDevice === true ? [ALLOW_ANY_DEVICE] : [])];
  const revoked = [
    { contract: plan.view.config.kmsContract, values: [...osImage, ...mrAggregated, ...kmsDevice] },
    ...(appId === undefined ? [] : [{ contract: appId, values: ofApp }]),
  ].filter(({ values }) => values.length > 0);
  const timelocks = new Set<Hex>();
  for (const { contract } of revoked)
    for (const role of ['owner', 'pendingOwner'] as const) {
      const account = await accountOf(plan, contract, role);
      if (account !== null && (await delayOf(plan, account)) !== null) timelocks.add(account);
    }
  for (const timelock of timelocks) {
    const found = new Map<Hex, Hex>();
    for (const { id, target, data } of await scheduledCalls(plan, quorum, timelock))
      for (const { contract, values } of revoked) {
        if (contract.toLowerCase() !== target) continue;
        const value = values.find((one) => data.includes(one.slice(2)) && !removes(data, one));
        if (value !== undefined) found.set(id, value);
      }
    for (const [id, value] of found) {
      if ((await plan.view.head.read(timelock, readyAt(id))) <= DONE) continue;
      const entry = value === ALLOW_ANY_DEVICE ? 'any device' : value;
      plan.note('listed', 'timelock', `operation ${id} is waiting, and would allow ${entry}; it is cancelled whole`);
      plan.cancellations.push({ timelock, id });
    }
  }
}

function removes(data: Hex, value: Hex): boolean {
  return data.endsWith(value.slice(2)) && REMOVALS.has(data.slice(0, 10));
}

async function scheduledCalls(plan: Plan, quorum: Quorum, timelock: Hex): Promise<readonly ScheduledCall[]> {
  const head = plan.view.head.header.number;
  const unseen = (which: string, why: string): void =>
    plan.note('warning', 'timelock', `${timelock} was not searched for ${which} that would undo this: ${why}`);
  let reason = '';
  for (const range of RANGES.filter((blocks) => blocks === Infinity || blocks <= head)) {
    const first = Math.max(0, head + 1 - range);
    const filter = { address: timelock, topics: [CALL_SCHEDULED], fromBlock: tag(first), toBlock: tag(head) };
    try {
      const calls = await quorum.agreed('its events', (endpoint, isAwaited) =>
        endpoint.ask('eth_getLogs', [filter], readCalls, isAwaited),
      );
      if (first > 0) unseen(`operations scheduled before block ${first}`, reason);
      return calls;
    } catch (error) {
      if (!(error instanceof PolicyError)) throw error;
      reason ||= error.message;
    }
  }
  unseen('waiting operations', reason);
  return [];
}

function tag(block: number): string {
  return `0x${block.toString(16)}`;
}

function readCalls(response: unknown): readonly ScheduledCall[] {
  const logs = resultOf(response);
  try {
    return (logs as readonly unknown[]).map((log) => {
      const { topics, data } = isJsonObject(log) ? log : {};
      const [target, , call] = AbiParameters.decode(EVENT_DATA, readBytes({ result: data }));
      const id = readBytes({ result: (topics as readonly unknown[])[1] });
      if (id.length !== 66) throw new RangeError('not an id');
      return { id, target: target.toLowerCase() as Hex, data: call };
    });
  } catch {
    throw new NoVote('malformed answer');
  }
}
