import { parseHex } from '../../lib/encoding/hex.ts';

/**
 * Bytes written as hex, with or without `0x`, or as base64 in either alphabet, padded or not. White space is ignored.
 * @returns null for other text, and for ""
 */
export function bytesOfText(text: string): Uint8Array | null {
  // Evidence is far too long to be base64 that happens to consist of hex digits.
  return bytesOfHex(text) ?? (isOddHex(text) ? null : base64Bytes(text.replaceAll(/\s/g, '')));
}

/** The same for hex alone. */
export function bytesOfHex(text: string): Uint8Array | null {
  const plain = text === '' ? null : parseHex(text);
  if (plain !== null) return plain;
  const digits = text.replaceAll(/\s/g, '').replace(/^0x/i, '');
  return digits === '' ? null : parseHex(digits);
}

export const ODD_HEX = 'hex with an odd number of digits: it may have been cut short';

export function isOddHex(text: string): boolean {
  return bytesOfHex(`${text}0`) !== null;
}

/** Bytes as serde writes them to JSON, an array of numbers; null for any other value. */
export function bytesOfNumbers(value: unknown): Uint8Array | null {
  const isByte = (item: unknown): item is number => typeof item === 'number' && (item & 0xff) === item;
  return Array.isArray(value) && value.every(isByte) ? Uint8Array.from(value) : null;
}

/** One or two: an unlimited number would take time with the square of their number, in a text full of them. */
const PADDING = /={1,2}$/;

function base64Bytes(text: string): Uint8Array | null {
  const standard = text.replaceAll('-', '+').replaceAll('_', '/').replace(PADDING, '');
  const bytes = Buffer.from(standard, 'base64');
  // Node skips what is not base64, so the text is valid only if encoding the bytes gives it again.
  if (bytes.length === 0 || bytes.toString('base64').replace(PADDING, '') !== standard) return null;
  return Uint8Array.from(bytes);
}
