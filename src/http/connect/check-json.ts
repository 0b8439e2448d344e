import type { DescMessage } from '@bufbuild/protobuf';
import { checkJsonLimits } from '../../lib/encoding/json-limits.ts';
import { invalidArgument } from '../../lib/errors/service-error.ts';
import { checkExactJson } from '../exact-request.ts';
import { jsonFields } from '../rest/json-request.ts';
import { isDemand, type UnreadData } from '../unread-data.ts';

/**
 * Refuses JSON that the Connect library must not parse. Returns the fields that `UnreadData.checkNames` must see.
 * @throws ServiceError INVALID_ARGUMENT
 */
export function checkJson(input: DescMessage, text: string, unread?: UnreadData): ReadonlyMap<string, string> {
  try {
    checkJsonLimits(text);
    // The library quotes values in its errors, and sends no response at all if it cannot percent-encode one.
    if (hasLoneSurrogate(text)) throw new TypeError('a string has half a surrogate pair');
    if (unread?.exact !== true) return jsonFields(text, isDemand);
    checkExactJson(input, text, true);
    return new Map();
  } catch (error) {
    throw invalidArgument(`failed to decode JSON message: ${error instanceof Error ? error.message : String(error)}`);
  }
}

/** Text that was UTF-8 can have one only as an escape. */
function hasLoneSurrogate(text: string): boolean {
  for (const [, half] of text.matchAll(/\\(?:ud[89ab]..\\ud[c-f]..|(ud[89a-f])|.)/gi))
    if (half !== undefined) return true;
  return false;
}
