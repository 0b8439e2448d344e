import { isTable } from '../../lib/config/merge.ts';

export type Settings = Readonly<Record<string, unknown>>;

/**
 * Three-way merge: applies the changes from `base` to `next` to the user's `edited` copy of `base`. Tables merge by key
 * and lists as sets. Where both changed a value, the user's stays. `undefined` is an absent value.
 */
export function mergeEdits(base: unknown, next: unknown, edited: unknown): unknown {
  if (isTable(next) && isTable(edited)) {
    const entries = Object.keys({ ...edited, ...next }).map((key) => [
      key,
      mergeEdits(valueAt(base, [key]), valueAt(next, [key]), valueAt(edited, [key])),
    ]);
    return Object.fromEntries(entries.filter(([, value]) => value !== undefined));
  }
  if (isSame(edited, base)) return next;
  if (!Array.isArray(next) || !Array.isArray(edited)) return edited;
  const before = Array.isArray(base) ? base : [];
  return [
    ...edited.filter((item) => includes(next, item) || !includes(before, item)),
    ...next.filter((item) => !includes(before, item) && !includes(edited, item)),
  ];
}

export function valueAt(settings: unknown, path: readonly string[]): unknown {
  return path.reduce((table, key) => (isTable(table) && Object.hasOwn(table, key) ? table[key] : undefined), settings);
}

/** Equality of parsed values, whatever the order of keys and the prototype that a parser gives its tables. */
export function isSame(a: unknown, b: unknown): boolean {
  if (isTable(a) && isTable(b)) return Object.keys({ ...a, ...b }).every((key) => isSame(a[key], b[key]));
  if (Array.isArray(a) && Array.isArray(b)) return a.length === b.length && a.every((item, i) => isSame(item, b[i]));
  return Object.is(a, b);
}

const includes = (list: readonly unknown[], item: unknown): boolean => list.some((other) => isSame(other, item));
