import { FRAME_HEADER_BYTES, PREFACE } from './preface.ts';

/** Frame types and flags (RFC 9113 section 6). */
const HEADERS = 0x1;
const CONTINUATION = 0x9;
const PADDED = 0x8;
const PRIORITY = 0x20;
const PRIORITY_BYTES = 5;

/** Index of `:authority` in the static table (RFC 7541 appendix A). */
const AUTHORITY = 1;
const MASK = 'x'.charCodeAt(0);
/** Keeps an endless integer finite. The HTTP/2 server ends the connection long before. */
const MAX_WEIGHT = 2 ** 28;

/**
 * Overwrites every literal `:authority` in the bytes of an HTTP/2 client with letters. It looks at a byte at most once
 * and keeps none but those of a frame header. It judges nothing: the HTTP/2 server reads the result, and refuses what
 * is malformed.
 *
 * Lengths stay, so the server's HPACK table stays in step with the client's. A Huffman-coded value becomes a plain one
 * of the coded length. Its entry is then smaller than the client assumes, which changes no index.
 */
export class AuthorityMask {
  readonly #header = Buffer.alloc(FRAME_HEADER_BYTES);
  #headerBytes = 0;
  /** Length of the current payload, and the position in it. The preface is skipped like a payload. */
  #length = PREFACE.length;
  #at = 0;
  #padded = false;
  /** The part of the payload that belongs to a field block. */
  #blockStart = 0;
  #blockEnd = 0;
  readonly #fields = new FieldMask();

  /** Changes the next bytes of the connection in place. */
  apply(chunk: Buffer): void {
    for (let i = 0; i < chunk.length;) {
      if (this.#at === this.#length) this.#readHeader(chunk.readUInt8(i++));
      else if (this.#at < this.#blockEnd) {
        const byte = chunk.readUInt8(i);
        if (this.#at >= this.#blockStart) chunk[i] = this.#fields.next(byte);
        else if (this.#at === 0 && this.#padded) this.#blockEnd -= byte;
        this.#at++;
        i++;
      } else {
        const skipped = Math.min(this.#length - this.#at, chunk.length - i);
        this.#at += skipped;
        i += skipped;
      }
    }
  }

  #readHeader(byte: number): void {
    this.#header[this.#headerBytes++] = byte;
    if (this.#headerBytes < FRAME_HEADER_BYTES) return;
    const type = this.#header.readUInt8(3);
    const flags = type === HEADERS ? this.#header.readUInt8(4) : 0;
    this.#headerBytes = 0;
    this.#at = 0;
    this.#length = this.#header.readUIntBE(0, 3);
    this.#padded = (flags & PADDED) !== 0;
    this.#blockStart = (this.#padded ? 1 : 0) + (flags & PRIORITY ? PRIORITY_BYTES : 0);
    this.#blockEnd = type === HEADERS || type === CONTINUATION ? this.#length : 0;
  }
}

/** Follows the field representations of RFC 7541 section 6. A block that ends inside a field ends the connection. */
class FieldMask {
  #isAuthority = false;
  /** Strings of this field that have not begun: its name and its value. */
  #strings = 0;
  /** Bytes of the current string that are still to come. */
  #left = 0;
  /** Weight of the next byte of an integer that did not fit its prefix; 0 outside one. */
  #weight = 0;

  /** Returns the byte that takes the place of `byte`. */
  next(byte: number): number {
    if (this.#weight > 0) {
      // Otherwise the integer is an index or a table size.
      if (this.#left > 0) this.#left += (byte & 0x7f) * this.#weight;
      this.#weight = byte & 0x80 ? Math.min(this.#weight * 128, MAX_WEIGHT) : 0;
      return byte;
    }
    if (this.#left > 0) {
      this.#left--;
      return this.#isAuthority ? MASK : byte;
    }
    if (this.#strings > 0) {
      this.#strings--;
      this.#left = byte & 0x7f;
      this.#weight = this.#left === 0x7f ? 1 : 0;
      // The highest bit announces Huffman coding.
      return this.#isAuthority ? this.#left : byte;
    }
    const prefix = byte >= 0x80 ? 0x7f : byte >= 0x40 ? 0x3f : byte >= 0x20 ? 0x1f : 0x0f;
    const index = byte & prefix;
    const isLiteral = prefix === 0x3f || prefix === 0x0f;
    this.#isAuthority = isLiteral && index === AUTHORITY;
    this.#strings = isLiteral ? (index === 0 ? 2 : 1) : 0;
    this.#weight = index === prefix ? 1 : 0;
    return byte;
  }
}
