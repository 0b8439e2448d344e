// JavaScript has no compiler that would notice a misspelt or misplaced option, so the library does.
import { isBytes } from '../../lib/encoding/bytes.js';
import { hex } from '../../lib/encoding/hex.js';
import { VerifyInputError } from '../../lib/errors/verify-input-error.js';
import { EXPECTED_KEYS } from '../verdict/expected-values.js';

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

/**
 * Throws for an unknown option that may be an expectation, which would go unchecked. Warns of any other, since released
 * programs pass some.
 * @throws VerifyInputError USAGE
 */
export function checkKeys(
  options: unknown,
  name: string,
  { demanding, others }: KnownOptions,
): asserts options is Readonly<Record<string, unknown>> {
  assertRecord(options, name);
  for (const [key, value] of Object.entries(options)) {
    if (demanding.includes(key) || others.includes(key)) continue;
    const unknown = `${name}: ${key.slice(0, 64)} is not an option`;
    const meant = demanding.find((known) => resembles(key, known));
    if (meant !== undefined) throw usage(`${unknown}, and would not be checked: write ${meant}`);
    if (demanding.length > 0 && looksExpected(key, value, 0))
      throw usage(`${unknown}, and would not be checked. The options are ${[...demanding, ...others].join(', ')}`);
    warn(`${unknown}, and is ignored`);
  }
}

/** Ids, hashes, registers, report data and keys. */
const VALUE_BYTES: readonly number[] = [20, 32, 48, 64, 91];
const DEMANDING_WORD =
  /^(expect|require|demand|min|max(imum)?age|nonce|osimage|compose|mr(td|config|system|aggr)|rtmr|pcr)/;
const MAX_DEPTH = 3;

function looksExpected(key: string, value: unknown, depth: number): boolean {
  if (DEMANDING_WORD.test(folded(key)) || EXPECTED_KEYS.some((known) => resembles(key, known)))
    return depth === 0 || value !== null;
  if (isBytes(value)) return VALUE_BYTES.includes(value.length);
  if (typeof value === 'string')
    return VALUE_BYTES.includes((/^(?:0x)?([0-9a-f]+)$/i.exec(value)?.[1]?.length ?? 0) / 2);
  // Instances, such as a logger, hold all sorts of things.
  const isData = Array.isArray(value) || (isRecord(value) && Object.getPrototypeOf(value) === Object.prototype);
  return (
    isData && depth < MAX_DEPTH && Object.entries(value).some(([inner, each]) => looksExpected(inner, each, depth + 1))
  );
}

const folded = (key: string): string => key.toLowerCase().replaceAll(/[_-]/g, '');

/** Equal but for case, separators, an ending, and a slip or two of the hand. */
function resembles(key: string, known: string): boolean {
  const [given, right] = [folded(key), folded(known)];
  if (given.startsWith(right) || (given.length >= 5 && right.startsWith(given))) return true;
  return Math.abs(given.length - right.length) <= 2 && editDistance(given, right) <= (right.length < 6 ? 1 : 2);
}

function editDistance(a: string, b: string): number {
  let row = Array.from({ length: b.length + 1 }, (_, j) => j);
  for (let i = 0; i < a.length; i++) {
    const next = [i + 1];
    for (let j = 0; j < b.length; j++)
      next.push(Math.min((next[j] ?? 0) + 1, (row[j + 1] ?? 0) + 1, (row[j] ?? 0) + Number(a[i] !== b[j])));
    row = next;
  }
  return row[b.length] ?? 0;
}

const MAX_WARNINGS = 64;
const warned = new Set<string>();

/** Each warning once. */
export function warn(message: string): void {
  if (warned.has(message) || warned.size === MAX_WARNINGS) return;
  warned.add(message);
  if (typeof globalThis.process?.emitWarning === 'function') process.emitWarning(message, 'DstackVerifyWarning');
  // oxlint-disable-next-line no-console -- a browser has no other place for it
  else console.warn(`dstack verify: ${message}`);
}
