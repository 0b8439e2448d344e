import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';

export interface Mutant {
  readonly id: string;
  readonly file: string;
  /** The same in every run, until its file changes. */
  readonly key: string;
  readonly description: string;
}

interface Instrumented {
  readonly files: readonly { name: string; content: string }[];
  readonly mutants: readonly {
    id: string;
    fileName: string;
    replacement: string;
    location: Record<'start' | 'end', { line: number; column: number }>;
    mutatorName: string;
  }[];
}

// Not a literal in `import`, so that types are checked without this package.
const INSTRUMENTER = '@stryker-mutator/instrumenter';

export const hashOf = (file: string): string => createHash('sha256').update(readFileSync(file)).digest('hex');
const short = (code: string): string => code.replaceAll(/\s+/g, ' ').slice(0, 70);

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
  return {
    code: new Map(files.map(({ name, content }) => [resolve(name), content])),
    mutants: mutants
      .filter(({ mutatorName }) => mutatorName !== 'StringLiteral')
      .map(({ id, fileName: file, replacement, location: { start, end } }) => {
        const line = texts.get(file)?.split('\n')[start.line] ?? '';
        const original = line.slice(start.column, end.line === start.line ? end.column : undefined);
        const description = `${file}:${start.line + 1}  ${short(original)}  →  ${short(replacement)}`;
        return { id, file, key: JSON.stringify([hashOf(file), start, end, replacement]), description };
      }),
  };
}
