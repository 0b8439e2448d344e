import { FormatError } from '../errors/format-error.ts';

/** Lower case, two digits a byte, without `0x`. */
export function hex(bytes: Uint8Array): string {
  return bytes.toHex();
}

/** Bytes of hex text of either case, without `0x`; null for any other text. */
export function parseHex(text: string): Uint8Array | null {
  if (text.length % 2 !== 0 || !/^[0-9a-f]*$/i.test(text)) return null;
  return new Uint8Array(Buffer.from(text, 'hex'));
}

/**
 * Hex as people give it: either case, with or without `0x`. Of any length, of exactly `minBytes`, or within a range.
 * @throws FormatError stating the length
 */
export function readHex(text: string, minBytes?: number, maxBytes = minBytes ?? Infinity): Uint8Array {
  const digits = text.trim().replace(/^0x/i, '');
  const [bytes, min] = [parseHex(digits), minBytes ?? 0];
  if (bytes !== null && bytes.length >= min && bytes.length <= maxBytes) return bytes;
  const expected = `must be hex${lengthOf(min, maxBytes)}`;
  if (/[^0-9a-f]/i.test(digits)) throw new FormatError(`${expected}: it has characters other than 0-9 and a-f`);
  if (min === maxBytes) throw new FormatError(`${expected}: it has ${digits.length} digits, not ${2 * min}`);
  throw new FormatError(`${expected}: it has ${bytes === null ? 'an odd number of' : digits.length} digits`);
}

function lengthOf(min: number, max: number): string {
  if (max === Infinity) return min === 0 ? '' : ` of at least ${min} bytes`;
  return ` of ${min === max ? max : min === 0 ? `at most ${max}` : `${min} to ${max}`} bytes`;
}
