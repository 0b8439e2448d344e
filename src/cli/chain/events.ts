// Searches a contract's events through providers that limit the range of one search.
import { isJsonObject } from '../../lib/encoding/json-fields.js';
import { PolicyError } from '../../lib/errors/policy-error.js';
import type { Hex } from '../../kms/policy/chain/abi.js';
import type { Quorum } from '../../kms/policy/chain/quorum.js';
import { NoVote, readBytes, readQuantity, resultOf } from '../../kms/policy/chain/votes.js';

/** Blocks in one request, tried in turn. */
const PAGE_SIZES = [Infinity, 100_000, 10_000, 2_000, 1_000, 500, 100];
/** Requests of one search. In pages of 10,000 blocks that is 230 days on Base, and over 3 years on Ethereum. */
const MAX_PAGES = 1_000;
/** Requests that are sent together. */
export const AT_ONCE = 4;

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

export interface FoundEvents {
  /** The oldest first. */
  readonly events: readonly ChainEvent[];
  /** Which blocks were not searched, and why; null if the contract's whole life was. */
  readonly gap: string | null;
}

/**
 * Searches from block `head` back to the creation of the contract. Providers word their limits differently, so every
 * failure is taken for one.
 * @param hasCreation whether these events include those of the contract's creation
 */
export async function searchEvents(
  quorum: Quorum,
  filter: EventFilter,
  head: number,
  hasCreation: (events: readonly ChainEvent[]) => boolean,
): Promise<FoundEvents> {
  const pages: (readonly ChainEvent[])[] = [];
  const found = (gap: string | null): FoundEvents => ({ events: pages.toReversed().flat(), gap });
  const sizes = PAGE_SIZES.filter((size) => size === Infinity || size <= head);
  let [end, requests, hasWorked, refusal] = [head, 0, false, ''];
  while (end >= 0) {
    const size = Math.min(sizes[0] ?? 0, end + 1);
    if (size === 0 || requests >= MAX_PAGES)
      return found(`${end === head ? 'in any block' : `before block ${end + 1}`}: ${refusal}`);
    const count = hasWorked ? Math.min(AT_ONCE, Math.ceil((end + 1) / size)) : 1;
    const ends = Array.from({ length: count }, (_, page) => end - page * size);
    requests += count;
    const answers = await Promise.all(
      ends.map((last) => eventsIn(quorum, filter, Math.max(0, last + 1 - size), last).catch(asRefusal)),
    );
    for (const answer of answers) {
      if (answer instanceof PolicyError) {
        // A size that has just worked gets a second chance.
        if (!hasWorked) sizes.shift();
        [hasWorked, refusal] = [false, answer.message];
        break;
      }
      pages.push(answer);
      if (hasCreation(answer)) return found(null);
      [hasWorked, end] = [true, end - size];
    }
  }
  // A node that has dropped old receipts answers with no events, and no error.
  return found('back to its creation: the providers show no event of that, so they may have dropped old events');
}

/** @throws PolicyError BACKEND_CHAIN_UNAVAILABLE */
export function eventsIn(
  quorum: Quorum,
  { address, kinds }: EventFilter,
  first: number,
  last: number,
): Promise<readonly ChainEvent[]> {
  const filter = { address, topics: [kinds], fromBlock: `0x${first.toString(16)}`, toBlock: `0x${last.toString(16)}` };
  return quorum.agreed('its events', (endpoint, isAwaited) =>
    endpoint.ask('eth_getLogs', [filter], readEvents, isAwaited),
  );
}

/** For `catch`: a failure of the providers becomes a value. */
function asRefusal(error: unknown): PolicyError {
  if (error instanceof PolicyError) return error;
  throw error;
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
