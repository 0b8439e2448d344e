// One request for a contract's events.
import { isJsonObject } from '../../lib/encoding/json-fields.ts';
import type { Hex } from '../../kms/policy/chain/abi.ts';
import type { Endpoint } from '../../kms/policy/chain/endpoint.ts';
import { NoVote, readBytes, readQuantity, resultOf } from '../../kms/policy/chain/votes.ts';

export interface ChainEvent {
  readonly topics: readonly Hex[];
  readonly data: Hex;
  readonly block: number;
  /** The position in its block. */
  readonly index: number;
}

export interface EventFilter {
  readonly address: Hex;
  /** The first topic of each event that is wanted. */
  readonly kinds: readonly Hex[];
}

/** @throws NoVote */
export function askForEvents(
  endpoint: Endpoint,
  { address, kinds }: EventFilter,
  first: number,
  last: number,
  isAwaited: () => boolean,
): Promise<readonly ChainEvent[]> {
  const filter = { address, topics: [kinds], fromBlock: quantity(first), toBlock: quantity(last) };
  return endpoint.ask('eth_getLogs', [filter], readEvents, isAwaited);
}

export function quantity(block: number): Hex {
  return `0x${block.toString(16)}`;
}

/** The address in an indexed argument. */
export function addressIn(topic: Hex | undefined): Hex {
  return `0x${topic?.slice(-40) ?? ''}`;
}

/** @throws NoVote */
export function readEvents(response: unknown): readonly ChainEvent[] {
  const logs = resultOf(response);
  if (!Array.isArray(logs)) throw new NoVote('malformed answer');
  const events = logs.map((log: unknown): ChainEvent => {
    const { topics, data, blockNumber, logIndex } = isJsonObject(log) ? log : {};
    const words = Array.isArray(topics) ? topics.map((result: unknown) => readBytes({ result })) : [];
    if (words.length === 0 || words.some((word) => word.length !== 66)) throw new NoVote('malformed answer');
    return {
      topics: words,
      data: readBytes({ result: data }),
      block: readQuantity({ result: blockNumber }),
      index: readQuantity({ result: logIndex }),
    };
  });
  return events.sort((a, b) => a.block - b.block || a.index - b.index);
}
