import { FormatError } from '../errors/format-error.ts';

const decoder = new TextDecoder('utf-8', { fatal: true });

/**
 * Returns the text of a file in UTF-8. The decoder drops a byte order mark.
 * @throws FormatError for any other content
 */
export function decodeText(bytes: Uint8Array): string {
  try {
    const text = decoder.decode(bytes);
    // No text has a NUL. Without this rule, UTF-16 that has no mark would pass for UTF-8.
    if (!text.includes('\0')) return text;
  } catch (error) {
    if (!(error instanceof TypeError)) throw error;
  }
  throw new FormatError('is not UTF-8 text: save it as UTF-8');
}

/** Returns the text of a file that is hashed and passed on byte for byte, so no byte may be dropped. @throws FormatError */
export function decodeExactText(bytes: Uint8Array): string {
  const text = decodeText(bytes);
  if (Buffer.byteLength(text) === bytes.length) return text;
  throw new FormatError('begins with a byte order mark: save it as UTF-8 without one, which changes its hash');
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
