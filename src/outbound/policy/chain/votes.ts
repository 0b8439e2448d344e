import { isJsonObject } from '../../../encoding/json-fields.js';
import type { Hex } from './abi.js';

/** Why an endpoint has no vote. Never quotes the endpoint, whose texts may repeat the access key in its URL. */
export class NoVote extends Error {}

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
  if (!isJsonObject(block)) throw new NoVote('does not have the block');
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

function resultOf(response: unknown): unknown {
  if (!isJsonObject(response)) throw malformed();
  const { error = null, result } = response;
  if (error === null) return result;
  throw isJsonObject(error) && typeof error['code'] === 'number'
    ? new NoVote(`JSON-RPC error ${error['code']}`)
    : malformed();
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
