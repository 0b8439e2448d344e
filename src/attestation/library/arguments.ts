// JavaScript has no compiler that would notice a misspelt or misplaced option, so the library does.
import { isBytes } from '../../lib/encoding/bytes.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';

export const usage = (message: string): Error => new VerifyInputError('USAGE', message);

/** For example `a Promise`. */
export function kindOf(value: unknown): string {
  if (value === null || value === undefined) return String(value);
  if (isPromise(value)) return 'a promise: await it';
  const name = Object.prototype.toString.call(value).slice('[object '.length, -1);
  return typeof value === 'object' ? `of the class ${name}` : `a ${typeof value}`;
}

const isPromise = (value: object): boolean => typeof (value as { then?: unknown }).then === 'function';

export function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  return Object.prototype.toString.call(value) === '[object Object]' && !isPromise(value as object);
}

/** @throws VerifyInputError USAGE */
export function assertRecord(value: unknown, name: string): asserts value is Readonly<Record<string, unknown>> {
  if (!isRecord(value)) throw usage(`${name} must be an object, but is ${kindOf(value)}`);
}

/**
 * Reads bytes, text or parsed JSON as the bytes of a file. Bytes inside the JSON, as an SDK returns them, become hex.
 * @throws VerifyInputError USAGE
 */
export function bytesOf(value: unknown, name: string): Uint8Array {
  if (value instanceof Uint8Array) return value;
  if (ArrayBuffer.isView(value)) return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
  if (Object.prototype.toString.call(value) === '[object ArrayBuffer]') return new Uint8Array(value as ArrayBuffer);
  if (typeof value === 'string') return new TextEncoder().encode(value);
  if (!isRecord(value) && !Array.isArray(value))
    throw usage(`${name} must be bytes, text or parsed JSON, but is ${kindOf(value)}`);
  try {
    return new TextEncoder().encode(JSON.stringify(value, bytesAsHex));
  } catch (cause) {
    throw new VerifyInputError('USAGE', `${name} is an object that is not JSON`, { cause });
  }
}

/** The value that a replacer is given has been through `Buffer.toJSON` already. */
function bytesAsHex(this: Readonly<Record<string, unknown>>, key: string, value: unknown): unknown {
  const original = this[key];
  return isBytes(original) ? hex(original) : value;
}

export interface KnownOptions {
  /** Options without which more evidence would be accepted. */
  readonly demanding: readonly string[];
  readonly others: readonly string[];
}

/** Throws for an unknown option, which may be an expectation that would go unchecked. @throws VerifyInputError USAGE */
export function checkKeys(
  options: unknown,
  name: string,
  { demanding, others }: KnownOptions,
): asserts options is Readonly<Record<string, unknown>> {
  assertRecord(options, name);
  const known = [...demanding, ...others];
  const unknown = Object.keys(options).find((key) => !known.includes(key));
  if (unknown !== undefined)
    throw usage(
      `${name}: ${unknown.slice(0, 64)} is not an option, and would not be checked. The options are ${known.join(', ')}`,
    );
}
