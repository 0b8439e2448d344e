import { FormatError } from '../errors/format-error.js';

const SAVE_AS = 'save it as UTF-8';

/**
 * The text of a file: UTF-8, or UTF-16 with a byte order mark. The mark is dropped.
 * @throws FormatError naming the encoding
 */
export function decodeText(bytes: Uint8Array): string {
  const startsWith = (...mark: number[]): boolean => mark.every((byte, at) => bytes[at] === byte);
  if (startsWith(0xff, 0xfe, 0, 0) || startsWith(0, 0, 0xfe, 0xff)) throw new FormatError(`is UTF-32: ${SAVE_AS}`);
  const encoding = startsWith(0xff, 0xfe) ? 'UTF-16LE' : startsWith(0xfe, 0xff) ? 'UTF-16BE' : 'UTF-8';
  if (encoding === 'UTF-8' && bytes.includes(0))
    throw new FormatError(`is binary, or UTF-16 without a byte order mark: ${SAVE_AS}`);
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch {
    const lossy = new TextDecoder(encoding).decode(bytes);
    const guess = encoding === 'UTF-8' ? ' (Latin-1 or Windows-1252?)' : '';
    throw new FormatError(`is not ${encoding}, ${positionIn(lossy, lossy.indexOf('\ufffd'))}${guess}: ${SAVE_AS}`);
  }
}

/** The text of a file that is hashed and passed on byte for byte: UTF-8 without a mark. @throws FormatError */
export function decodeExactText(bytes: Uint8Array): string {
  const text = decodeText(bytes);
  const isUtf16 = bytes[0] === 0xff || bytes[0] === 0xfe;
  if (!isUtf16 && !(bytes[0] === 0xef && bytes[1] === 0xbb && bytes[2] === 0xbf)) return text;
  throw new FormatError(
    `begins with the byte order mark of ${isUtf16 ? 'UTF-16' : 'UTF-8'}: ${SAVE_AS} without one, which changes its hash`,
  );
}

/** "line 2, column 7", counted from 1 as editors do. */
export function positionIn(text: string, offset: number): string {
  let [line, start] = [1, 0];
  for (let end = text.indexOf('\n'); end !== -1 && end < offset; end = text.indexOf('\n', start)) {
    line += 1;
    start = end + 1;
  }
  return `line ${line}, column ${offset - start + 1}`;
}
