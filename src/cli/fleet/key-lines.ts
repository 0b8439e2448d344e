import { parse } from 'smol-toml';

/** The parser keeps no positions, so the file is parsed again up to each line. This limit bounds that quadratic work. */
const MAX_LINES = 2000;

/** The line of a valid TOML text that sets a dotted key, such as `replica.1.url`, or else the nearest table above it. */
export function lineOfKey(text: string, key: string): number {
  const lines = text.split('\n', MAX_LINES);
  const path = key.split('.');
  let found = 1;
  let deepest = 0;
  // A value may span several lines. This is the first line of the one that is being read.
  let start = 1;
  for (let end = 1; end <= lines.length && deepest < path.length; end++) {
    const depth = depthIn(`${lines.slice(0, end).join('\n')}\n`, path);
    if (depth === null) continue;
    if (depth > deepest) {
      found = start;
      deepest = depth;
    }
    start = end + 1;
  }
  return found;
}

/** Counts the parts of the path that the text has. null if the text ends inside a value. */
function depthIn(text: string, path: readonly string[]): number | null {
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
