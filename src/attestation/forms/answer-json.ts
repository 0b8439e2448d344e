import { parseIfJson } from '../../lib/encoding/json-limits.js';
import { closingQuote } from '../../lib/encoding/json-string.js';
import { readJson } from '../../lib/encoding/json.js';
import { FormatError } from '../../lib/errors/format-error.js';

/** Bytes. The longest form is a JSON answer with the largest attestation in hex, its event log and configuration. */
export const MAX_EVIDENCE_BYTES = 8 * 1024 * 1024;
/** Characters. No shorter string has more escapes than `readJson` takes. */
const LONG_STRING = 1_000_000;
const [QUOTE, BACKSLASH] = [0x22, 0x5c];
/** Characters and levels of an ordinary answer. Both are far below the limits of `readJson`. */
const [ORDINARY_LENGTH, ORDINARY_DEPTH] = [128 * 1024, 16];

/**
 * `readJson` for an answer that may carry a compose file. Its strings can be of any length, because only `JSON.parse`
 * reads the long ones, which takes no more memory than their text.
 * @throws FormatError
 */
export function readAnswerJson(text: string): unknown {
  const ordinary = ordinaryJson(text);
  if (ordinary !== undefined) return ordinary;
  const rest = withoutLongStrings(text);
  if (rest.length > MAX_EVIDENCE_BYTES)
    throw new FormatError(`has more than ${MAX_EVIDENCE_BYTES} bytes beside its compose file`);
  const value = readJson(rest);
  if (rest.length === text.length) return value;
  try {
    return JSON.parse(text);
  } catch {
    throw new FormatError('is not valid JSON: a long string has an invalid escape or a control character');
  }
}

/**
 * The value of a short text that `readJson` would accept, several times faster. Outside strings, valid JSON has one colon
 * for each key, so a value with fewer keys than that has lost a duplicate.
 * @returns undefined when `readJson` must decide
 */
function ordinaryJson(text: string): unknown {
  if (text.length > ORDINARY_LENGTH) return undefined;
  const value = parseIfJson(text);
  if (value === undefined) return undefined;
  return keysIn(value, ORDINARY_DEPTH) === colonsOutsideStrings(text) ? value : undefined;
}

/** @param text valid JSON */
function colonsOutsideStrings(text: string): number {
  let colons = 0;
  for (let at = 0; at < text.length; at++) {
    if (text.charCodeAt(at) === QUOTE) at = closingQuote(text, at + 1);
    else if (text[at] === ':') colons++;
  }
  return colons;
}

/** At all levels; Infinity for a value with more levels than `depth`. */
function keysIn(value: unknown, depth: number): number {
  if (typeof value !== 'object' || value === null) return 0;
  if (depth === 0) return Infinity;
  const members = Object.values(value);
  return members.reduce<number>((sum, one) => sum + keysIn(one, depth - 1), Array.isArray(value) ? 0 : members.length);
}

function withoutLongStrings(text: string): string {
  let [rest, from, opened] = ['', 0, -1];
  for (let at = 0; at < text.length; at++) {
    const char = text.charCodeAt(at);
    if (char === BACKSLASH) at++;
    else if (char === QUOTE && opened === -1) opened = at;
    else if (char === QUOTE) {
      if (at - opened > LONG_STRING) [rest, from] = [rest + text.slice(from, opened + 1), at];
      opened = -1;
    }
  }
  return rest + text.slice(from);
}
