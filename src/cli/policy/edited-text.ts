// Writes changed values into the text of a policy, and leaves the layout of all other lines alone.
import { applyEdits, findNodeAtLocation, type FormattingOptions, modify, type Node, parseTree } from 'jsonc-parser';

export type Path = readonly string[];

export interface ChangedValue {
  readonly path: Path;
  /** undefined removes the field. */
  readonly value: unknown;
}

/** Characters. The library takes quadratic time to lay out one line. */
const LONG_LINE = 64 * 1024;

/**
 * Each call of the library parses all that it is given. So a change within an application gets only the text of that
 * entry, and thousands of them take one pass.
 * @param json the whole result
 */
export function editedText(text: string, changes: readonly ChangedValue[], json: unknown): string {
  if (text.length > LONG_LINE && !text.trim().includes('\n')) return `${JSON.stringify(json)}\n`;
  const indent = /^[ \t]+(?=")/m.exec(text)?.[0] ?? '  ';
  const eol = /\r\n|\r|\n/.exec(text)?.[0] ?? '\n';
  const layout = { insertSpaces: !indent.includes('\t'), tabSize: indent.length, eol };
  const entries = entriesIn(text);
  const ofEntries = new Map<Node, ChangedValue[]>();
  const others: ChangedValue[] = [];
  for (const { path, value } of changes) {
    const [top, id = '', ...rest] = path;
    const entry = top === 'apps' && rest.length > 0 ? entries.get(id) : undefined;
    if (entry === undefined) others.push({ path, value });
    else ofEntries.set(entry, [...(ofEntries.get(entry) ?? []), { path: rest, value }]);
  }
  const pieces: string[] = [];
  let end = 0;
  for (const [entry, own] of [...ofEntries].toSorted(([a], [b]) => a.offset - b.offset)) {
    pieces.push(text.slice(end, entry.offset), editedEntry(text, entry, own, layout));
    end = entry.offset + entry.length;
  }
  return oneByOne(pieces.join('') + text.slice(end), others, layout);
}

/** The value of each member of `apps` that is an object, by its name. */
function entriesIn(text: string): Map<string, Node> {
  const root = parseTree(text);
  const members = (root && findNodeAtLocation(root, ['apps']))?.children ?? [];
  return new Map(
    members.flatMap(({ children: [name, value] = [] }): [string, Node][] =>
      value?.type === 'object' ? [[String(name?.value), value]] : [],
    ),
  );
}

/** The library takes the depth of new lines from the indentation of the first. */
function editedEntry(text: string, entry: Node, changes: readonly ChangedValue[], layout: FormattingOptions): string {
  const before = text.slice(Math.max(0, entry.offset - 256), entry.offset);
  const margin = /[\r\n]([ \t]*)[^\r\n]*$/.exec(before)?.[1] ?? '';
  return oneByOne(margin + text.slice(entry.offset, entry.offset + entry.length), changes, layout).trimStart();
}

function oneByOne(text: string, changes: readonly ChangedValue[], formattingOptions: FormattingOptions): string {
  // A new revision comes first, where people look for it.
  const getInsertionIndex = (path: Path) => (names: string[]) => (path[0] === 'revision' ? 0 : names.length);
  return changes.reduce(
    (edited, { path, value }) =>
      applyEdits(
        edited,
        modify(edited, [...path], value, { formattingOptions, getInsertionIndex: getInsertionIndex(path) }),
      ),
    text,
  );
}
