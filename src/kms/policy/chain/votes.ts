import { isJsonObject } from '../../../lib/encoding/json-fields.ts';
import { parseIfJson } from '../../../lib/encoding/json-limits.ts';
import type { Hex } from './abi.ts';

/** Why an endpoint has no vote. The message never quotes the endpoint, whose texts may repeat its access key. */
export class NoVote extends Error {
  readonly #said: string;

  constructor(message: string, said = '') {
    super(message);
    this.#said = said;
  }

  /** The endpoint's own text. Show it through `plainWords` only. */
  get said(): string {
    return this.#said;
  }
}

/** The node does not have the block. Another node of the provider may, and this one soon. */
export class NodeBehind extends NoVote {}

// Nodes have no codes for these two, and word them differently.
const BEHIND = /\b(header|block)\b.{0,80}\bnot found|unknown block|beyond current head/i;
const STATE_LOST = /missing trie node|\bpruned|\bno state|\bstate\b.{0,90}(not available|unavailable)/i;

/** "Limit exceeded" of EIP-1474. Providers also use it for a search of events that is too wide. */
export const LIMIT_EXCEEDED = -32_005;
/** That code, those of QuickNode and of Base's nodes, and the HTTP status as a code. */
const RATE_LIMITS: readonly unknown[] = [LIMIT_EXCEEDED, -32_007, -32_016, 429];
/** A longer response is a result, and is not parsed twice. */
const MAX_RATE_LIMIT_BYTES = 4096;

/** The code of a response that reports a rate limit; null for any other response. */
export function rateLimitIn(body: Buffer): number | null {
  const response = body.length > MAX_RATE_LIMIT_BYTES ? null : parseIfJson(body.toString());
  const code = isJsonObject(response) && isJsonObject(response['error']) ? response['error']['code'] : null;
  return RATE_LIMITS.includes(code) ? (code as number) : null;
}

export interface Header {
  readonly hash: Hex;
  readonly number: number;
  /** Unix seconds. */
  readonly timestamp: number;
}

export interface CallVote {
  readonly reverted: boolean;
  readonly data: Hex;
}

// Readers of JSON-RPC responses (spec/chain.md section 2.3). Each throws NoVote.

export function readCall(response: unknown): CallVote {
  const error = isJsonObject(response) ? response['error'] : undefined;
  if (!isJsonObject(error) || !isRevert(error['code'], error['message']))
    return { reverted: false, data: readBytes(response) };
  const data = isJsonObject(error['data']) ? error['data']['data'] : error['data'];
  return { reverted: true, data: bytes(data ?? '0x') };
}

export function readBytes(response: unknown): Hex {
  return bytes(resultOf(response));
}

export function readQuantity(response: unknown): number {
  return quantity(resultOf(response));
}

export function readHeader(response: unknown): Header {
  const block = resultOf(response);
  if (!isJsonObject(block)) throw new NodeBehind('does not have the block');
  const hash = bytes(block['hash']);
  if (hash.length !== 66) throw malformed();
  return { hash, number: quantity(block['number']), timestamp: quantity(block['timestamp']) };
}

/** Nodes use the two negative codes for other failures too. */
function isRevert(code: unknown, message: unknown): boolean {
  return (
    code === 3 ||
    ((code === -32_000 || code === -32_603) && typeof message === 'string' && /\breverted\b/i.test(message))
  );
}

/** The provider's own text in a response that reports an error; "" in any other. */
export function saidIn(response: unknown): string {
  const error = isJsonObject(response) ? response['error'] : null;
  const message = isJsonObject(error) ? error['message'] : error;
  return typeof message === 'string' ? message.slice(0, 512) : '';
}

export function resultOf(response: unknown): unknown {
  if (!isJsonObject(response)) throw malformed();
  const { error = null, result } = response;
  if (error === null) return result;
  if (!isJsonObject(error) || typeof error['code'] !== 'number') throw malformed();
  const said = saidIn(response);
  const text = `JSON-RPC error ${error['code']}`;
  if (STATE_LOST.test(said))
    throw new NoVote(`${text}: it no longer has the state of this block; use an archive endpoint`, said);
  throw new (BEHIND.test(said) ? NodeBehind : NoVote)(text, said);
}

function bytes(value: unknown): Hex {
  if (typeof value !== 'string' || value.length % 2 !== 0 || !/^0x[\da-f]*$/i.test(value)) throw malformed();
  return value.toLowerCase() as Hex;
}

function quantity(value: unknown): number {
  if (typeof value !== 'string' || !/^0x[\da-f]+$/i.test(value) || !Number.isSafeInteger(Number(value)))
    throw malformed();
  return Number(value);
}

function malformed(): NoVote {
  return new NoVote('malformed answer');
}
