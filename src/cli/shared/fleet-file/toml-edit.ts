// Sets and removes keys in a TOML text, and keeps its comments and all its other lines.
import { parse } from 'smol-toml';
import { isTable, valueAt } from '../../../lib/config/merge.ts';

export interface Edit {
  /** Dotted. It lies in no array of tables. */
  readonly key: string;
  /** null removes the key. */
  readonly value: boolean | null;
}

/** A header, a key with its value, a comment or an empty line. */
interface Statement {
  readonly text: string;
  /** The header that it stands under, or that it is. */
  readonly table: readonly string[];
  /** The keys that it sets in that table. */
  readonly sets: Readonly<Record<string, unknown>>;
}

const STRING_OR_COMMENT = /"""(?:\\[^]|[^\\])*?"{3,5}|'''[^]*?'{3,5}|"(?:\\.|[^"\\])*"|'[^']*'|#.*/g;

/** @param text valid TOML. If it has CRLF, all lines get that end. */
export function editToml(text: string, edits: readonly Edit[]): string {
  const edited = edits.reduce(applyEdit, text.replaceAll('\r\n', '\n'));
  return text.includes('\r\n') ? edited.replaceAll('\n', '\r\n') : edited;
}

function applyEdit(text: string, { key, value }: Edit): string {
  const path = key.split('.');
  const lines = statementsOf(text).map((statement) => ({ ...statement, text: without(statement, path) }));
  const joined = (parts: readonly Pick<Statement, 'text'>[]): string => parts.map((part) => part.text).join('');
  if (value === null) return joined(lines);
  // TOML lets a table be extended only in some places, so each is tried. The last one is a new header.
  const inPlace = lines.flatMap(({ table, text: before }, at) => {
    if (!/^\s*[^\s#]/m.test(before) || !startsWith(path, table)) return [];
    return [joined(lines.toSpliced(at + 1, 0, { table, sets: {}, text: lineOf(path.slice(table.length), value) }))];
  });
  const appended = `${joined(lines)}\n[${path.slice(0, -1).join('.')}]\n${lineOf(path.slice(-1), value)}`;
  return inPlace.findLast((candidate) => valueAt(parsed(candidate), key) === value) ?? appended;
}

/**
 * The statement's text without that key. An inline table that has the key, or would have it, becomes one line for each of
 * its values. The comments of a rewritten statement stay.
 */
function without({ text, table, sets }: Statement, path: readonly string[]): string {
  if (Object.keys(sets).length === 0) return text;
  const ownKey = keyOf(parsed(`${text.slice(0, text.indexOf('='))}= 0`));
  if (ownKey.length === 0 || !startsWith(path, [...table, ...ownKey])) return text;
  const rest = path.slice(table.length);
  const kept = leavesAlong(sets, rest).filter(([key]) => !startsWith(key, rest));
  const comments = (text.match(STRING_OR_COMMENT) ?? []).filter((found) => found.startsWith('#'));
  return [...comments.map((comment) => `${comment}\n`), ...kept.map(([key, value]) => lineOf(key, value))].join('');
}

/** The values of a table by their keys. Only the tables on the way to `path` are opened. */
function leavesAlong(table: Statement['sets'], [next, ...rest]: readonly string[]): [string[], unknown][] {
  return Object.entries(table).flatMap(([name, value]): [string[], unknown][] =>
    name === next && isTable(value)
      ? leavesAlong(value, rest).map(([key, inner]) => [[name, ...key], inner])
      : [[[name], value]],
  );
}

function statementsOf(text: string): Statement[] {
  const statements: Statement[] = [];
  let [table, pending]: [readonly string[], string] = [[], ''];
  for (const line of text.split(/(?<=\n)/)) {
    pending += line;
    const sets = parsed(pending);
    if (sets === null) continue;
    const isHeader = /^\s*\[/.test(pending);
    if (isHeader) table = keyOf(sets);
    statements.push({ text: pending.endsWith('\n') ? pending : `${pending}\n`, table, sets: isHeader ? {} : sets });
    pending = '';
  }
  return statements;
}

/** null for a text that ends inside a value, or defines a table twice. */
function parsed(text: string): Statement['sets'] | null {
  try {
    return parse(text);
  } catch {
    return null;
  }
}

/** The parts of the one key in a document. */
function keyOf(document: unknown): string[] {
  const [entry] = isTable(document) ? Object.entries(document) : [];
  return entry === undefined ? [] : [entry[0], ...keyOf(entry[1])];
}

const startsWith = (path: readonly string[], beginning: readonly string[]): boolean =>
  beginning.every((name, at) => name === path[at]);

const nameOf = (name: string): string => (/^[\w-]+$/.test(name) ? name : JSON.stringify(name));
const lineOf = (key: readonly string[], value: unknown): string => `${key.map(nameOf).join('.')} = ${inline(value)}\n`;

function inline(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(inline).join(', ')}]`;
  if (!isTable(value)) return JSON.stringify(value);
  const members = Object.entries(value).map(([name, inner]) => `${nameOf(name)} = ${inline(inner)}`);
  return `{ ${members.join(', ')} }`;
}
