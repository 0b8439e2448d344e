const MAX_CHANGES = 32;
const MAX_LENGTH = 256;

/** Lines that only one of the two has, marked `+` (new) or `-` (gone): at most 32, then the number of further ones. */
export function changedLines(before: Iterable<string>, after: Iterable<string>): readonly string[] {
  const [old, now] = [new Set(before), new Set(after)];
  const gone = [...old].filter((line) => !now.has(line)).map((line) => `- ${line}`);
  const added = [...now].filter((line) => !old.has(line)).map((line) => `+ ${line}`);
  const all = [...gone, ...added];
  const told = all.slice(0, MAX_CHANGES).map((line) => line.slice(0, MAX_LENGTH));
  return all.length > MAX_CHANGES ? [...told, `and ${all.length - MAX_CHANGES} more`] : told;
}
