// Writes changed values into the text of a policy, and leaves the layout of all other lines alone. Each call of the
// library parses all that it is given, so it gets only the lines around a change.
import { randomUUID } from 'node:crypto';
import { applyEdits, format, type FormattingOptions, modify } from 'jsonc-parser';
import { type JsonMember, jsonMembers } from '../../lib/encoding/json-member.ts';

export type Path = readonly string[];

export interface ChangedValue {
  readonly path: Path;
  /** undefined removes the field. */
  readonly value: unknown;
}

/** The characters from `start` to just before `end`. */
interface Stretch {
  readonly start: number;
  readonly end: number;
}

/** Characters. A policy that is one longer line comes from a program, and stays on one line. */
const LONG_LINE = 64 * 1024;
/** Up to this many changes share one abridged text. */
const FEW_CHANGES = 8;

/**
 * A change within an application gets only the text of that entry, so thousands of them take one pass.
 * @param json the whole result
 */
export function editedText(text: string, changes: readonly ChangedValue[], json: unknown): string {
  if (text.length > LONG_LINE && !text.trim().includes('\n')) return `${JSON.stringify(json)}\n`;
  const indent = /^[ \t]+(?=")/m.exec(text)?.[0] ?? '  ';
  const eol = /\r\n|\r|\n/.exec(text)?.[0] ?? '\n';
  const layout = { insertSpaces: !indent.includes('\t'), tabSize: indent.length, eol };
  const byApp = Map.groupBy(changes, ({ path }) => (path.length > 2 ? appOf(path) : undefined));
  const isWithinApps = byApp.keys().some((name) => name !== undefined);
  const entries = (isWithinApps ? applicationsIn(text) : []).filter(
    ({ name, valueStart }) => byApp.has(name) && text[valueStart] === '{',
  );
  const edited = replaced(
    text,
    entries.map(({ name, valueStart, end }) => ({ name, start: valueStart, end })),
    (entry) => editedEntry(text, entry, byApp.get(entry.name) ?? [], layout),
  );
  const done = new Set(entries.flatMap(({ name }) => byApp.get(name) ?? []));
  const others = changes.filter((change) => !done.has(change));
  return others.length === 0 ? edited : editedAbridged(edited, others, layout);
}

const appOf = ([top, name]: Path): string | undefined => (top === 'apps' ? name : undefined);

function applicationsIn(text: string): JsonMember[] {
  const apps = jsonMembers(text).find(({ name }) => name === 'apps');
  return apps === undefined ? [] : jsonMembers(text, apps.valueStart);
}

/** @param stretches in the order of the text */
function replaced<One extends Stretch>(
  text: string,
  stretches: readonly One[],
  replacementOf: (stretch: One, index: number) => string,
): string {
  const pieces = stretches.map(
    (one, at) => text.slice(stretches[at - 1]?.end ?? 0, one.start) + replacementOf(one, at),
  );
  return pieces.join('') + text.slice(stretches.at(-1)?.end ?? 0);
}

/** The library takes the depth of new lines from the indentation of the first. */
function editedEntry(
  text: string,
  entry: Stretch,
  changes: readonly ChangedValue[],
  layout: FormattingOptions,
): string {
  const before = text.slice(Math.max(0, entry.start - 256), entry.start);
  const margin = /[\r\n]([ \t]*)[^\r\n]*$/.exec(before)?.[1] ?? '';
  const within = changes.map(({ path, value }) => ({ path: path.slice(2), value }));
  return oneByOne(margin + text.slice(entry.start, entry.end), within, layout).trimStart();
}

/**
 * Gives the same result as `oneByOne`. Meanwhile a placeholder stands for each stretch of applications that the changes
 * cannot touch. Many changes are halved, so that the applications which the first half adds are hidden from the second.
 */
function editedAbridged(text: string, changes: readonly ChangedValue[], layout: FormattingOptions): string {
  const [untouched, mark] = [untouchedStretches(text, changes), randomUUID()];
  const short = replaced(text, untouched, (_, index) => `"${mark}-${index}":0`);
  const half = Math.ceil(changes.length / 2);
  const edited =
    changes.length <= FEW_CHANGES
      ? oneByOne(short, changes, layout)
      : editedAbridged(editedAbridged(short, changes.slice(0, half), layout), changes.slice(half), layout);
  const hidden = untouched.map(({ start, end }) => text.slice(start, end));
  return edited.replaceAll(new RegExp(`"${mark}-(\\d+)":0`, 'g'), (_, index: string) => hidden[Number(index)] ?? '');
}

/**
 * The library lays out every line in which it inserts or removes something. That may be a line of a changed entry, of its
 * neighbours, or of the first or the last entry. So a stretch has only other entries, and shares no line with any of those.
 */
function untouchedStretches(text: string, changes: readonly ChangedValue[]): Stretch[] {
  const changed = new Set(changes.map(({ path }) => appOf(path)));
  const members = applicationsIn(text);
  const isChanged = ({ name }: JsonMember): boolean => changed.has(name);
  const hasBreak = (from: number, to: number): boolean => /[\r\n]/.test(text.slice(from, to));
  const stretches: Stretch[] = [];
  let start: number | undefined;
  for (const [at, member] of members.entries()) {
    const [previous, next] = [members[at - 1], members[at + 1]];
    if (previous === undefined || next === undefined || [previous, member, next].some(isChanged)) {
      start = undefined;
      continue;
    }
    if (start === undefined && hasBreak(previous.end, member.start)) start = member.start;
    if (start === undefined || !hasBreak(member.end, next.start)) continue;
    if (stretches.at(-1)?.start === start) stretches.pop();
    stretches.push({ start, end: member.end });
  }
  return stretches;
}

function oneByOne(text: string, changes: readonly ChangedValue[], layout: FormattingOptions): string {
  return changes.reduce((edited, change) => withChange(edited, change, layout), text);
}

/** As `modify` with a layout, which copies the whole text for each line that it lays out. */
function withChange(text: string, { path, value }: ChangedValue, layout: FormattingOptions): string {
  // A new revision comes first, where people look for it.
  const getInsertionIndex = (names: string[]): number => (path[0] === 'revision' ? 0 : names.length);
  const [edit] = modify(text, [...path], value, { getInsertionIndex });
  if (edit === undefined) return text;
  const edited = applyEdits(text, [edit]);
  let [start, end] = [edit.offset, edit.offset + edit.content.length];
  if (edit.length === 0 || edit.content === '') {
    while (start > 0 && !isLineBreak(edited[start - 1])) start--;
    while (end < edited.length && !isLineBreak(edited[end])) end++;
  }
  const spaces = format(edited, { offset: start, length: end - start }, layout);
  const stretches = spaces.map(({ offset, length, content }) => ({ start: offset, end: offset + length, content }));
  return replaced(edited, stretches, ({ content }) => content);
}

const isLineBreak = (character: string | undefined): boolean => character === '\n' || character === '\r';
