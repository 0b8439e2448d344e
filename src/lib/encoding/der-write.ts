import { DerError, TAG } from './der.ts';

/** A TLV that is not written yet. */
export interface Nested {
  readonly tag: number;
  readonly parts: readonly DerPart[];
  /** Bytes of its content. */
  readonly contentLength: number;
  /** Bytes in all. */
  readonly length: number;
}

export type DerPart = Uint8Array | Nested;

/** As `tlv`, but written only with the TLV around it, so that large contents are not copied at each level. */
export function nested(tag: number, ...parts: readonly DerPart[]): Nested {
  let contentLength = 0;
  for (const part of parts) contentLength += part.length;
  const lengthOctets = contentLength < 0x80 ? 0 : Math.ceil((32 - Math.clz32(contentLength)) / 8);
  return { tag, parts, contentLength, length: 2 + lengthOctets + contentLength };
}

/** A TLV of `tag` around the concatenation of `parts` (X.690, definite minimal length). */
export function tlv(tag: number, ...parts: readonly DerPart[]): Uint8Array {
  const whole = nested(tag, ...parts);
  const out = new Uint8Array(whole.length);
  write(whole, out, 0);
  return out;
}

function write({ tag, parts, contentLength, length }: Nested, out: Uint8Array, start: number): void {
  const lengthOctets = length - contentLength - 2;
  out[start] = tag;
  out[start + 1] = lengthOctets === 0 ? contentLength : 0x80 | lengthOctets;
  for (let i = lengthOctets, rest = contentLength; i > 0; i--, rest >>>= 8) out[start + 1 + i] = rest & 0xff;
  let at = start + 2 + lengthOctets;
  for (const part of parts) {
    if ('tag' in part) write(part, out, at);
    else out.set(part, at);
    at += part.length;
  }
}

export const sequence = (...parts: readonly DerPart[]): Uint8Array => tlv(TAG.sequence, ...parts);
export const set = (...parts: readonly Uint8Array[]): Uint8Array => tlv(TAG.set, ...parts);
export const octetString = (bytes: Uint8Array): Uint8Array => tlv(TAG.octetString, bytes);
export const bitString = (bytes: Uint8Array, unusedBits = 0): Uint8Array =>
  tlv(TAG.bitString, Uint8Array.of(unusedBits), bytes);
export const utf8String = (text: string): Uint8Array => tlv(TAG.utf8String, Buffer.from(text, 'utf8'));
export const boolean = (value: boolean): Uint8Array => tlv(TAG.boolean, Uint8Array.of(value ? 0xff : 0));
/** [n] EXPLICIT, or [n] IMPLICIT of a constructed type. */
export const contextConstructed = (n: number, ...parts: readonly Uint8Array[]): Uint8Array => tlv(0xa0 | n, ...parts);
/** [n] IMPLICIT of a primitive type. */
export const contextPrimitive = (n: number, bytes: Uint8Array): Uint8Array => tlv(0x80 | n, bytes);

/** INTEGER of an unsigned big-endian magnitude or a non-negative safe integer. */
export function integer(value: Uint8Array | number): Uint8Array {
  const bytes = typeof value === 'number' ? Buffer.from(value.toString(16).padStart(16, '0'), 'hex') : value;
  let start = 0;
  while (start < bytes.length && bytes[start] === 0) start++;
  const magnitude = bytes.subarray(start);
  const needsZero = magnitude.length === 0 || (magnitude[0] ?? 0) >= 0x80;
  return needsZero ? tlv(TAG.integer, Uint8Array.of(0), magnitude) : tlv(TAG.integer, magnitude);
}

const knownOids = new Map<string, Uint8Array>();

/**
 * OBJECT IDENTIFIER from its dotted text. Cached, since every identifier written is a constant of the program. The
 * result is shared: do not modify it.
 */
export function oid(dotted: string): Uint8Array {
  const known = knownOids.get(dotted);
  if (known !== undefined) return known;
  const encoded = encodeOid(dotted);
  knownOids.set(dotted, encoded);
  return encoded;
}

function encodeOid(dotted: string): Uint8Array {
  const [first = 0, second = 0, ...rest] = dotted.split('.').map(Number);
  const bytes: number[] = [];
  for (const arc of [first * 40 + second, ...rest]) {
    const digits = [arc % 128];
    for (let left = Math.floor(arc / 128); left > 0; left = Math.floor(left / 128)) digits.unshift(0x80 | (left % 128));
    bytes.push(...digits);
  }
  return tlv(TAG.oid, Uint8Array.from(bytes));
}

const YEAR_1 = -62135596800;
const YEAR_10000 = 253402300800;
const DIGIT_0 = 0x30;
const LETTER_Z = 0x5a;

/**
 * Time of RFC 5280 section 4.1.2.5: UTCTime for 1950 to 2049, GeneralizedTime otherwise. `unixSeconds` is
 * truncated to whole seconds.
 * @throws DerError for a time outside the years 1 to 9999, which neither type can hold
 */
export function time(unixSeconds: number): Uint8Array {
  if (!(unixSeconds >= YEAR_1 && unixSeconds < YEAR_10000)) throw new DerError('time outside the years 1 to 9999');
  const at = new Date(Math.floor(unixSeconds) * 1000);
  const year = at.getUTCFullYear();
  const isShort = year >= 1950 && year <= 2049;
  const fields = [
    year % 100,
    at.getUTCMonth() + 1,
    at.getUTCDate(),
    at.getUTCHours(),
    at.getUTCMinutes(),
    at.getUTCSeconds(),
  ];
  if (!isShort) fields.unshift(Math.floor(year / 100));
  const text = new Uint8Array(2 * fields.length + 1).fill(LETTER_Z);
  fields.forEach((field, i) => {
    text[2 * i] = DIGIT_0 + Math.floor(field / 10);
    text[2 * i + 1] = DIGIT_0 + (field % 10);
  });
  return tlv(isShort ? TAG.utcTime : TAG.generalizedTime, text);
}
