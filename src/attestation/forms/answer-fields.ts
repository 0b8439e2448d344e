import { isJsonObject } from '../../lib/encoding/json-fields.ts';
import { readJson } from '../../lib/encoding/json.ts';
import { readOrThrow } from '../../lib/errors/format-error.ts';
import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';
import { bytesOfNumbers, bytesOfText, isOddHex, ODD_HEX } from './byte-text.ts';
import { MAX_EVIDENCE_BYTES } from './unwrap.ts';

// Readers of the fields of a JSON answer, by their names in snake case or, as in proto3 JSON, camel case. A field that is
// missing, null or "" is absent. One of another type never is: that throws VerifyInputError INPUT_UNREADABLE.

export type Fields = Readonly<Record<string, unknown>>;

export function camelCase(name: string): string {
  return name.replaceAll(/_(.)/g, (_, letter: string) => letter.toUpperCase());
}

function valueIn(answer: Fields, name: string): unknown {
  return [answer[name], answer[camelCase(name)]].find((value) => (value ?? '') !== '') ?? null;
}

/** An answer may be as long as a compose file, but no field that holds evidence. */
function evidenceIn(answer: Fields, name: string): unknown {
  const value = valueIn(answer, name);
  const text = typeof value === 'object' && value !== null ? JSON.stringify(value) : value;
  if (typeof text === 'string' && text.length > MAX_EVIDENCE_BYTES)
    throw badField(name, `is longer than ${MAX_EVIDENCE_BYTES} bytes`);
  return value;
}

export function textIn(answer: Fields, name: string): string {
  const value = evidenceIn(answer, name) ?? '';
  if (typeof value !== 'string') throw badField(name, 'is not a string');
  return value;
}

export function listIn(answer: Fields, name: string): readonly unknown[] {
  const value = evidenceIn(answer, name) ?? [];
  if (!Array.isArray(value)) throw badField(name, 'is not an array');
  return value;
}

export function bytesIn(answer: Fields, name: string): Uint8Array | null {
  const value = evidenceIn(answer, name) ?? [];
  const bytes = typeof value === 'string' ? bytesOfText(value) : bytesOfNumbers(value);
  if (bytes !== null) return bytes.length === 0 ? null : bytes;
  const isCut = typeof value === 'string' && isOddHex(value);
  throw badField(name, isCut ? `is ${ODD_HEX}` : 'is neither hex nor base64 nor an array of bytes');
}

/** The guest agent embeds documents as JSON text; applications often parse them before they pass them on. */
export function jsonTextIn(answer: Fields, name: string, type: 'array' | 'object'): string {
  const value = evidenceIn(answer, name) ?? '';
  if (typeof value === 'string') return value;
  if (type === 'array' ? Array.isArray(value) : isJsonObject(value)) return JSON.stringify(value);
  throw badField(name, `is neither an ${type} nor JSON text`);
}

/** An object, or its JSON text. */
export function objectIn(answer: Fields, name: string): Fields | null {
  const value = valueIn(answer, name);
  const parsed =
    typeof value === 'string'
      ? readOrThrow(
          () => readJson(value),
          (reason) => badField(name, reason),
        )
      : value;
  if (parsed === null || isJsonObject(parsed)) return parsed;
  throw badField(name, 'is not an object');
}

export function badField(name: string, reason: string): VerifyInputError {
  return new VerifyInputError('INPUT_UNREADABLE', `the field ${name} of the answer ${reason}`);
}
