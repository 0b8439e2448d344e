import { FormatError } from '../errors/format-error.ts';
import { closingQuote } from './json-string.ts';
import { positionIn } from './text.ts';

/** As in serde_json, which upstream dstack reads the same files with. */
const MAX_JSON_DEPTH = 128;
/** Keys and values of a document. An item costs up to a hundred bytes of heap, for two or three of text. */
const MAX_JSON_ITEMS = 1_000_000;

/**
 * Refuses text that would take far more memory as a value, before a parser builds any of it. Does not check syntax.
 * @returns the number of keys in the text, if it is valid JSON
 * @throws FormatError
 */
export function checkJsonLimits(text: string): number {
  let [depth, items, keys] = [0, 0, 0];
  for (let at = 0; at < text.length; at++) {
    const char = text[at];
    if (char === '"') at = closingQuote(text, at + 1);
    if (at === -1) break;
    if (char === '[' || char === '{') depth++;
    if (char === ']' || char === '}') depth--;
    if (char === '[' || char === '{' || char === ',' || char === ':') items++;
    if (char === ':') keys++;
    if (depth > MAX_JSON_DEPTH)
      throw new FormatError(`is nested deeper than ${MAX_JSON_DEPTH} levels, ${positionIn(text, at)}`);
    if (items > MAX_JSON_ITEMS) throw new FormatError(`has more than ${MAX_JSON_ITEMS} keys and values`);
  }
  return keys;
}

/** Shorter text cannot take much memory, and key releases parse many such documents. */
const UNCHECKED_LENGTH = 16 * 1024;

/**
 * `JSON.parse` within the limits, for JSON that programs write. Files that people edit go through `readJson`.
 * @throws FormatError, SyntaxError
 */
export function parseBoundedJson(text: string): unknown {
  if (text.length > UNCHECKED_LENGTH) checkJsonLimits(text);
  return JSON.parse(text);
}

/** As `parseBoundedJson`, but the result of `otherwise` where that throws. */
export function parseIfJson(text: string, otherwise?: (cause: unknown) => unknown): unknown {
  try {
    return parseBoundedJson(text);
  } catch (cause) {
    return otherwise?.(cause);
  }
}
