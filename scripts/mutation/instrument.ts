import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';

export interface Mutant {
  readonly id: string;
  readonly file: string;
  /** The same in every run, until its file changes. */
  readonly key: string;
  /** Counted from 1. */
  readonly line: number;
  /** The code and its replacement. It is unique in the file, and stays the same when the code moves. */
  readonly change: string;
}

type Location = Record<'start' | 'end', { line: number; column: number }>;

interface Instrumented {
  readonly files: readonly { name: string; content: string }[];
  readonly mutants: readonly {
    id: string;
    fileName: string;
    replacement: string;
    location: Location;
    mutatorName: string;
  }[];
}

// Not a literal in `import`, so that types are checked without this package.
const INSTRUMENTER = '@stryker-mutator/instrumenter';

/** Characters of the replaced code, and of its replacement, in the text of a change. */
const LONGEST_CODE = 70;

export const hashOf = (file: string): string => createHash('sha256').update(readFileSync(file)).digest('hex');

/** @returns the mutants, and by absolute path the code in which each can be switched on */
export async function instrument(paths: readonly string[]): Promise<{ mutants: Mutant[]; code: Map<string, string> }> {
  const { Instrumenter } = await import(INSTRUMENTER);
  const texts = new Map(paths.map((path) => [path, readFileSync(path, 'utf8')]));
  const silent = { info() {}, debug() {}, isDebugEnabled: () => false };
  const { files, mutants }: Instrumented = await new Instrumenter(silent).instrument(
    [...texts].map(([name, content]) => ({ name, content, mutate: true })),
    // Most strings are the wording of messages.
    { plugins: null, ignorers: [], excludedMutations: ['StringLiteral'] },
  );
  const counts = new Map<string, number>();
  return {
    code: new Map(files.map(({ name, content }) => [resolve(name), content])),
    mutants: mutants
      .filter(({ mutatorName }) => mutatorName !== 'StringLiteral')
      .map(({ id, fileName: file, replacement, location }) => {
        const { start, end } = location;
        const text = `${markedCode(texts.get(file) ?? '', location)}  →  ${short(replacement)}`;
        const count = (counts.get(file + text) ?? 0) + 1;
        counts.set(file + text, count);
        const change = count === 1 ? text : `${text}  (${count})`;
        return { id, file, key: JSON.stringify([hashOf(file), start, end, replacement]), line: start.line + 1, change };
      }),
  };
}

/** The replaced code between « and », with the text before it on its line. */
function markedCode(source: string, { start, end }: Location): string {
  const lines = source.split('\n').slice(start.line, end.line + 1);
  const untilEnd = [...lines.slice(0, -1), lines.at(-1)?.slice(0, end.column)].join('\n');
  return `${untilEnd.slice(0, start.column).trimStart()}«${short(untilEnd.slice(start.column))}»`;
}

function short(code: string): string {
  return code.replaceAll(/\s+/g, ' ').slice(0, LONGEST_CODE).trim();
}
