import { isDeepStrictEqual } from 'node:util';
import { getNodeValue, type Node, parseTree } from 'jsonc-parser';
import { sha256 } from '../../crypto/sha256.js';
import { hex } from '../../encoding/hex.js';
import { type DuplicateKey, readJson } from '../../encoding/json.js';
import { decodeText } from '../../encoding/text.js';
import { FormatError } from '../../errors/format-error.js';
import { PolicyError } from '../../errors/policy-error.js';
import { FileError, readWholeFileSync } from '../../files/read-file.js';
import { duplicateProblem } from './json-problems.js';

const MAX_BYTES = 16 * 1024 * 1024;

export interface JsonFile {
  readonly json: unknown;
  readonly sha256: string;
  /** Keys repeated with different values. `json` has the last, which must not be relied on. */
  readonly conflicts: readonly DuplicateKey[];
  /** Describes each key repeated with the same value: a mistake, but not an ambiguous one. */
  readonly repetitions: readonly string[];
}

/** @throws PolicyError BACKEND_UNAVAILABLE (cannot be read, over 16 MiB), BACKEND_ANSWER_INVALID (no JSON) */
export function readJsonFile(path: string): JsonFile {
  try {
    const bytes = readWholeFileSync(path, MAX_BYTES);
    const text = decodeText(bytes);
    const duplicates: DuplicateKey[] = [];
    const json = readJson(text, (key) => duplicates.push(key));
    const conflicts = conflictsAmong(duplicates, text);
    const repetitions = duplicates.filter((key) => !conflicts.includes(key)).map(duplicateProblem);
    return { json, sha256: hex(sha256(bytes)), conflicts, repetitions };
  } catch (cause) {
    if (cause instanceof FileError) throw new PolicyError('BACKEND_UNAVAILABLE', cause.message, { cause: cause.cause });
    if (cause instanceof FormatError) throw new PolicyError('BACKEND_ANSWER_INVALID', `${path} ${cause.message}`);
    throw cause;
  }
}

/** Each comparison walks the document, so further duplicates count as conflicts. */
const MAX_COMPARED = 32;

function conflictsAmong(duplicates: readonly DuplicateKey[], text: string): readonly DuplicateKey[] {
  const root = duplicates.length === 0 ? undefined : parseTree(text);
  return duplicates.filter(({ path }, index) => {
    if (root === undefined || index >= MAX_COMPARED) return true;
    const nodes = path.reduce((parents, key) => parents.flatMap((parent) => valuesAt(parent, key)), [root]);
    const [first, ...others] = nodes.map((node): unknown => getNodeValue(node));
    return others.some((other) => !isDeepStrictEqual(other, first));
  });
}

function valuesAt({ children = [] }: Node, key: string | number): Node[] {
  if (typeof key === 'number') return children.slice(key, key + 1);
  return children.flatMap(({ children: [name, value] = [] }) => (name?.value === key && value ? [value] : []));
}
