import { sha256 } from '../crypto/sha256.ts';
import { MAX_JSON_BYTES } from '../encoding/file-sizes.ts';
import { hex } from '../encoding/hex.ts';
import { type DuplicateKey, readJson } from '../encoding/json.ts';
import { FormatError } from '../errors/format-error.ts';
import { PolicyError } from '../errors/policy-error.ts';
import { FileError, readWholeFileSync } from '../files/read-file.ts';
import { replacementCheck } from '../files/replaced-file.ts';
import { duplicateProblem } from './json-problems.ts';

export const MAX_JSON_FILE_BYTES = MAX_JSON_BYTES;

/** Reading it again is of no use until it has changed. */
export class OversizedFile extends PolicyError {}

export class NotJson extends PolicyError {}

export interface JsonFile {
  readonly json: unknown;
  readonly sha256: string;
  /** Keys repeated with different values. `json` has the last, which must not be relied on. */
  readonly conflicts: readonly DuplicateKey[];
  /** Describes each key repeated with the same value: a problem, but no ambiguity. */
  readonly repetitions: readonly string[];
}

/** @throws PolicyError BACKEND_UNAVAILABLE (cannot be read, replaced, over 16 MiB), BACKEND_ANSWER_INVALID (no JSON) */
export function readJsonFile(path: string, assertNotReplaced = replacementCheck(path)): JsonFile {
  try {
    assertNotReplaced();
    const bytes = readWholeFileSync(path, MAX_JSON_FILE_BYTES);
    const duplicates: DuplicateKey[] = [];
    const json = readJson(bytes, (key) => duplicates.push(key));
    const conflicts = duplicates.filter((key) => !key.isSameValue);
    const repetitions = duplicates.filter((key) => key.isSameValue).map(duplicateProblem);
    return { json, sha256: hex(sha256(bytes)), conflicts, repetitions };
  } catch (cause) {
    if (cause instanceof FileError && cause.code === 'FILE_TOO_LARGE')
      throw new OversizedFile('BACKEND_UNAVAILABLE', cause.message);
    if (cause instanceof FileError) throw new PolicyError('BACKEND_UNAVAILABLE', cause.message, { cause: cause.cause });
    if (cause instanceof FormatError) throw new NotJson('BACKEND_ANSWER_INVALID', `${path} ${cause.message}`);
    throw cause;
  }
}
