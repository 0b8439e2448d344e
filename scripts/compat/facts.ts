// A fact is one line that a program may rely on. A later version may add facts. One of the release goes only with a reason.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

export const REPOSITORY = join(import.meta.dirname, '../..');
export const RECORDINGS = join(REPOSITORY, 'test/vectors/releases');

export const readFacts = (path: string): string[] =>
  readFileSync(path, 'utf8')
    .split('\n')
    .filter((line) => line !== '' && !line.startsWith('#'));

export const writeFacts = (path: string, facts: readonly string[]): void =>
  writeFileSync(path, `${[...new Set(facts)].toSorted().join('\n')}\n`);

/** The path and type of everything in a JSON value. Keys that are hashes become `*`. */
export function typesIn(path: string, value: unknown): string[] {
  // A field that is null here has some type elsewhere.
  if (value === null) return [path];
  if (Array.isArray(value)) return [`${path}: array`, ...value.flatMap((item) => typesIn(`${path}[]`, item))];
  if (typeof value !== 'object') return [`${path}: ${typeof value}`];
  const inner = Object.entries(value).flatMap(([key, item]) =>
    typesIn(`${path}.${key.replace(/^[0-9a-f]{40,}$/, '*')}`, item),
  );
  return [`${path}: object`, ...inner];
}

/** The path and value of every leaf; bytes as hex. */
export function valuesIn(path: string, value: unknown): string[] {
  if (value instanceof Uint8Array) return [`${path} = ${Buffer.from(value).toString('hex')}`];
  if (value instanceof Map) return valuesIn(path, Object.fromEntries(value));
  if (typeof value !== 'object' || value === null) return [`${path} = ${JSON.stringify(value)}`];
  return Object.entries(value).flatMap(([key, item]) => valuesIn(`${path}.${key}`, item));
}

/** The recorded facts that no longer hold. `name: type` implies `name`. */
export function lostFacts(recorded: readonly string[], current: readonly string[]): string[] {
  const holding = new Set(current.flatMap((fact) => [fact, fact.split(': ')[0]]));
  return recorded.filter((fact) => !holding.has(fact));
}
