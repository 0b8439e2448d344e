/** Bytes of padded base64 text; null for any other text, white space included. */
export function parseBase64(text: string): Uint8Array | null {
  const bytes = Buffer.from(text, 'base64');
  // Node skips characters that are not base64, so the text is valid only if encoding the bytes gives it again.
  return bytes.toString('base64') === text ? new Uint8Array(bytes) : null;
}
