import { isJsonObject } from '../../../lib/encoding/json-fields.ts';
import { FormatError } from '../../../lib/errors/format-error.ts';

/** A mapping of a Compose file. Aliases share their value, so nothing may change one. */
export type Table = Readonly<Record<string, unknown>>;

/** The keys from the top of the document to a value. Numbers are places in a list. */
export type Path = readonly (string | number)[];

export const tableOf = (value: unknown): Table => (isJsonObject(value) ? value : {});

/** Many keys take one value in place of a list. */
export const listOf = (value: unknown): readonly unknown[] =>
  Array.isArray(value) ? value : value === undefined || value === null ? [] : [value];

export const textsOf = (value: unknown): string[] => listOf(value).filter((item) => typeof item === 'string');

/** The names in a list of names, or in a mapping from names to their options. */
export const namesOf = (value: unknown): string[] => (isJsonObject(value) ? Object.keys(value) : textsOf(value));

/** The short form of an entry, or one key of its long form. */
export function shortOr(entry: unknown, key: string): string | undefined {
  const value = isJsonObject(entry) ? entry[key] : entry;
  return typeof value === 'string' ? value : undefined;
}

/** A mapping, or a list of `NAME=value`. A name without a value has null. */
export function assignmentsOf(value: unknown): [name: string, value: string | null][] {
  if (isJsonObject(value)) return Object.entries(value).map(([name, one]) => [name, one === null ? null : String(one)]);
  return textsOf(value).map((entry) => {
    const at = entry.indexOf('=');
    return at === -1 ? [entry, null] : [entry.slice(0, at), entry.slice(at + 1)];
  });
}

/** Visits every text below a value. The path is valid only during the call. */
export function eachText(
  value: unknown,
  visit: (text: string, path: Path) => void,
  path: (string | number)[] = [],
): void {
  if (typeof value === 'string') return visit(value, path);
  if (typeof value !== 'object' || value === null) return;
  for (const [key, child] of Array.isArray(value) ? value.entries() : Object.entries(value)) {
    path.push(key);
    eachText(child, visit, path);
    path.pop();
  }
}

/** For a message: a name of any length and with any characters. */
export const shortened = (text: string): string => (text.length > 200 ? `${text.slice(0, 200)}…` : text);

export const dotted = (path: Path): string =>
  shortened(path.map((key, at) => (typeof key === 'number' ? `[${key}]` : at === 0 ? key : `.${key}`)).join(''));

/** A mistake for which Compose would refuse the file. No message quotes a value that could be a secret. */
export const mistakeAt = (path: Path, reason: string): FormatError =>
  new FormatError(`would be refused by Compose: ${path.length === 0 ? 'it' : dotted(path)} ${reason}`);
