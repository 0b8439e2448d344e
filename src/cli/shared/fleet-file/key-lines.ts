// Finds the line of a key in a TOML file, for error messages.
import { parse } from 'smol-toml';

/** The parser keeps no positions, so the file is parsed again up to each line. This limit bounds that quadratic work. */
const MAX_LINES = 2000;

/**
 * The line of a valid TOML text that sets a dotted key, such as `replica.1.url`, or else the nearest table above it. It
 * parses ever longer beginnings of the text, and notes where each further part of the key first appears.
 */
export function lineOfKey(text: string, key: string): number {
  const lines = text.split('\n', MAX_LINES);
  const path = key.split('.');
  let foundLine = 1;
  let deepest = 0;
  // A value may span several lines. This is the first line of the one that is being read.
  let start = 1;
  for (let end = 1; end <= lines.length && deepest < path.length; end++) {
    const depth = countKeyPartsIn(`${lines.slice(0, end).join('\n')}\n`, path);
    if (depth === null) continue;
    if (depth > deepest) {
      foundLine = start;
      deepest = depth;
    }
    start = end + 1;
  }
  return foundLine;
}

/**
 * Counts how many leading parts of a dotted key exist in a TOML text. Returns null if the text does not parse, as when
 * it ends inside a value.
 */
function countKeyPartsIn(text: string, path: readonly string[]): number | null {
  let value: unknown;
  try {
    value = parse(text);
  } catch {
    return null;
  }
  for (const [depth, name] of path.entries()) {
    if (typeof value !== 'object' || value === null || !Object.hasOwn(value, name)) return depth;
    value = Reflect.get(value, name);
  }
  return path.length;
}
