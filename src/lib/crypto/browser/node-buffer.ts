// Stands in for Node's `Buffer` where the verifier runs in a browser: the package `buffer`, with the few calls that it
// answers differently from Node.
import { Buffer } from 'buffer/index.js';

const { toString } = Buffer.prototype;
const utf8 = new TextDecoder('utf-8', { ignoreBOM: true });

/** The package refuses a plain Uint8Array here. */
Buffer.prototype.equals = function equals(this: Buffer, other: Uint8Array): boolean {
  return Buffer.compare(this, other) === 0;
};

/** The package has no base64url, and replaces malformed UTF-8 by another number of characters. */
Buffer.prototype.toString = function text(this: Buffer, encoding = 'utf8', start?: number, end?: number): string {
  if (encoding === 'utf8') return utf8.decode(this.subarray(start, end));
  if (encoding !== 'base64url') return toString.call(this, encoding, start, end);
  return toString.call(this, 'base64', start, end).replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '');
};

export { Buffer };
