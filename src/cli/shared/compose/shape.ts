import { isJsonObject } from '../../../lib/encoding/json-fields.ts';
import { hasVariable } from './template.ts';
import { mistakeAt, type Path, shortened } from './tree.ts';

// The words in which schema.ts describes a Compose file. Text with a variable fits wherever text does, since only the
// machine knows its value.

type Kind = 'text' | 'number' | 'boolean' | 'null' | 'list' | 'mapping';

/** The allowed kinds of a value, each with its check. */
export interface Shape {
  /** Completes "must be …". */
  readonly name: string;
  readonly kinds: Partial<Record<Kind, (value: never, path: Path) => void>>;
}

const any = (): void => undefined;

/** @throws FormatError for the first mistake */
export function check(shape: Shape, value: unknown, path: Path): void {
  const checkKind = shape.kinds[kindOf(value)];
  if (checkKind !== undefined) return checkKind(value as never, path);
  const hint =
    value === null
      ? ', but is empty'
      : 'text' in shape.kinds && kindOf(value) !== 'list'
        ? '; put it in quotes if it is text'
        : '';
  throw mistakeAt(path, `must be ${shape.name}${hint}${typeof value === 'string' ? invisible(value) : ''}`);
}

function kindOf(value: unknown): Kind {
  if (value === null) return 'null';
  if (typeof value === 'object') return isJsonObject(value) ? 'mapping' : 'list';
  return typeof value === 'string' ? 'text' : typeof value === 'number' ? 'number' : 'boolean';
}

export const text: Shape = { name: 'text', kinds: { text: any } };
export const numeral: Shape = { name: 'a number', kinds: { number: any } };
export const wholeNumeral: Shape = {
  name: 'a whole number',
  kinds: {
    number(value: number, path) {
      if (!Number.isInteger(value)) throw mistakeAt(path, 'must be a whole number');
    },
  },
};
export const nothing: Shape = { name: 'empty', kinds: { null: any } };
export const anyMapping: Shape = { name: 'a mapping', kinds: { mapping: any } };
export const scalar: Shape = { name: 'text', kinds: { text: any, number: any, boolean: any } };

export function either(...shapes: readonly Shape[]): Shape {
  const names = shapes.filter((shape) => shape !== nothing).map(({ name }) => name);
  return { name: names.join(' or '), kinds: Object.assign({}, ...shapes.map(({ kinds }) => kinds)) };
}

/** Text that passes a test, and values of other kinds that pass it as text. */
export function formed(name: string, fits: (text: string) => boolean, ...others: readonly Kind[]): Shape {
  const test = (value: unknown, path: Path): void => {
    if (!hasVariable(String(value)) && !fits(String(value))) throw mistakeAt(path, `must be ${name}`);
  };
  return { name, kinds: Object.fromEntries(['text', ...others].map((kind) => [kind, test])) };
}

export const oneOf = (...words: readonly string[]): Shape =>
  formed(`one of ${words.join(', ')}`, (word) => words.includes(word));

export function list(item: Shape, { unique = false } = {}): Shape {
  // Aliases share their list.
  const passed = new WeakSet<object>();
  const checkList = (items: readonly unknown[], path: Path): void => {
    if (passed.has(items)) return;
    const seen = new Set<unknown>();
    for (const [at, value] of items.entries()) {
      check(item, value, [...path, at]);
      if (unique && seen.has(value)) throw mistakeAt([...path, at], 'repeats an earlier entry');
      seen.add(value);
    }
    passed.add(items);
  };
  return { name: 'a list', kinds: { list: checkList } };
}

/** A mapping whose keys the user chooses. */
export function named(item: Shape, names = /./s, rule = 'is empty'): Shape {
  const checkMapping = (table: object, path: Path): void => {
    for (const [key, value] of Object.entries(table)) {
      if (!names.test(key)) throw mistakeAt(path, `has the name "${shortened(key)}", which ${rule}${invisible(key)}`);
      check(item, value, [...path, key]);
    }
  };
  return { name: 'a mapping', kinds: { mapping: checkMapping } };
}

/**
 * A mapping with known keys. Keys that begin with `x-` are the user's own.
 * @param groups keys with the same shape, separated by blanks. `!` after a key demands it
 * @param isOpen lets other keys pass
 */
export function fields(groups: Readonly<Record<string, Shape>>, { isOpen = false } = {}): Shape {
  const all = Object.entries(groups).flatMap(([keys, shape]) => keys.split(' ').map((key) => [key, shape] as const));
  const shapes = new Map(all.map(([key, shape]) => [key.replace('!', ''), shape]));
  const required = all.flatMap(([key]) => (key.endsWith('!') ? [key.slice(0, -1)] : []));
  const checkMapping = (table: object, path: Path): void => {
    for (const [key, value] of Object.entries(table)) {
      const shape = shapes.get(key);
      if (shape !== undefined) check(shape, value, [...path, key]);
      else if (!isOpen && !key.startsWith('x-'))
        throw mistakeAt(
          path,
          `has the unknown key ${shortened(key)}${invisible(key) || suggestion(key, [...shapes.keys()])}`,
        );
    }
    for (const key of required) if (!(key in table)) throw mistakeAt(path, `needs ${key}`);
  };
  return { name: 'a mapping', kinds: { mapping: checkMapping } };
}

const invisible = (key: string): string =>
  /[^\S \n]|\p{Cf}/u.test(key) ? '; it has a non-breaking space or another invisible character' : '';

/** A known key that differs by case, by dashes, by two letters swapped, or by one letter more, less or other. */
function suggestion(key: string, known: readonly string[]): string {
  const near = (word: string): string[] => [
    word,
    ...Array.from(word, (_, at) => word.slice(0, at) + word.slice(at + 1)),
  ];
  const variants = new Set(near(key.slice(0, 40).toLowerCase().replaceAll('-', '_')));
  const meant = known.find((word) => near(word).some((variant) => variants.has(variant)));
  return meant === undefined ? '' : `; did you mean ${meant}?`;
}
