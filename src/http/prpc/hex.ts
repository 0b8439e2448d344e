/** The error for text that is not hex; `message` is the text of the existing services. */
export interface HexFault {
  readonly message: string;
}

const DIGIT = /^[0-9a-fA-F]$/;

/**
 * Decodes the hex form of `bytes` fields (notes/prpc.md section 4): every leading lower-case `0x` is
 * dropped, then digits of either case. Any length; `""` and `"0x"` are zero bytes.
 */
export function decodeHex(text: string): Uint8Array | HexFault {
  let start = 0;
  while (text.charCodeAt(start) === 0x30 && text.charCodeAt(start + 1) === 0x78) start += 2;
  const digits = start === 0 ? text : text.slice(start);
  // Stops at the first pair that is not hex.
  const { buffer, byteOffset, length } = Buffer.from(digits, 'hex');
  return length * 2 === digits.length ? new Uint8Array(buffer, byteOffset, length) : faultOf(digits, length * 2);
}

/**
 * Lengths and positions are those of the UTF-8 bytes, as the existing services count them. The first `valid` are
 * digits.
 */
function faultOf(digits: string, valid: number): HexFault {
  const bytes = Buffer.from(digits, 'utf8');
  if (bytes.length % 2 !== 0) return { message: 'Odd number of digits' };
  const at = DIGIT.test(digits.charAt(valid)) ? valid + 1 : valid;
  return { message: `Invalid character ${quoted(bytes[at] ?? 0)} at position ${at}` };
}

function quoted(byte: number): string {
  const character = String.fromCharCode(byte);
  if (character === "'") return "'\\''";
  if (byte >= 0x20 && byte !== 0x7f) return `'${character === '\\' ? '\\\\' : character}'`;
  return `'\\u{${byte.toString(16)}}'`;
}
