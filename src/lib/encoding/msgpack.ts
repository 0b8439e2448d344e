import { DstackError } from '../errors/base.ts';
import { ByteReader } from './byte-reader.ts';
import { utf8 } from './utf8.ts';

/** The bytes are not valid MessagePack, or not of the type asked for. */
export class MsgpackError extends DstackError<'MSGPACK_MALFORMED'> {
  constructor(message: string) {
    super('MSGPACK_MALFORMED', message);
  }
}

/** Above the nesting of any value read here; only values of unknown keys can reach it. */
const MAX_DEPTH = 32;

/**
 * A pull reader of MessagePack that the schema drives (notes/attestation.md sections 3.3 and 9.2). Written here because
 * the format is a dialect: the same byte field may be a bin, a str or an array of integers, and a generic decoder would
 * first build an array element for every byte of a quote.
 *
 * Bounds: every announced count is checked against the remaining bytes (an element takes at least one), so no header
 * can make the reader allocate or loop beyond the input. Skipped values may nest MAX_DEPTH deep. Every method throws
 * MsgpackError.
 */
export class MsgpackReader extends ByteReader {
  readonly #view: DataView;

  constructor(bytes: Uint8Array) {
    // A plain Uint8Array even when given a Buffer, whose slice() does not copy.
    super(new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.byteLength));
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  }

  protected truncated(): Error {
    return new MsgpackError('truncated');
  }

  /** Continues at `offset`, an earlier value of this reader's `offset`. */
  seek(offset: number): void {
    this.at = offset;
  }

  /** @throws unless everything was read. */
  end(): void {
    if (this.left !== 0) malformed(`${this.left} trailing bytes`);
  }

  /** The next byte without consuming it. */
  peek(): number {
    const byte = this.input[this.at];
    return byte === undefined ? malformed('truncated') : byte;
  }

  /** Consumes a nil if one is next. */
  takeNil(): boolean {
    if (this.peek() !== 0xc0) return false;
    this.at++;
    return true;
  }

  /** A non-negative integer up to `max`, in any integer encoding. */
  uint(what: string, max: number): number {
    const value = this.#integer(what);
    if (value < 0 || value > max) malformed(`${what} is out of range`);
    return value;
  }

  text(what: string): string {
    const length = this.#stringLength(this.peek());
    if (length === null) return malformed(`${what} is not a string`);
    const bytes = this.take(length);
    try {
      return utf8.decode(bytes);
    } catch {
      return malformed(`${what} is not UTF-8`);
    }
  }

  /** bin, str or an array of integers 0 to 255. The result never aliases the input. */
  bytes(what: string): Uint8Array {
    const byte = this.peek();
    const length = this.#binLength(byte) ?? this.#stringLength(byte);
    if (length !== null) return this.take(length).slice();
    const count = this.arrayHeader(what);
    const out = new Uint8Array(count);
    const source = this.input;
    let at = this.at;
    for (let i = 0; i < count; i++) {
      // Quotes have thousands of elements, so the two usual encodings (one byte below 128, two bytes above) are read in
      // place.
      const item = source[at] ?? 0xff;
      if (item < 0x80) {
        out[i] = item;
        at++;
      } else if (item === 0xcc && at + 1 < source.length) {
        out[i] = source[at + 1] ?? 0;
        at += 2;
      } else {
        this.at = at;
        out[i] = this.uint(what, 255);
        at = this.at;
      }
    }
    this.at = at;
    return out;
  }

  /** True when an array is next. */
  isArray(): boolean {
    const byte = this.peek();
    return (byte & 0xf0) === 0x90 || byte === 0xdc || byte === 0xdd;
  }

  /** The number of elements that follow. */
  arrayHeader(what: string, max = Number.MAX_SAFE_INTEGER): number {
    const count = this.#arrayCount(this.peek());
    if (count === null) return malformed(`${what} is not an array`);
    return this.#bounded(what, count, 1, max);
  }

  /** The number of key-value pairs that follow. */
  mapHeader(what: string): number {
    const count = this.#mapCount(this.peek());
    if (count === null) return malformed(`${what} is not a map`);
    return this.#bounded(what, count, 2, Number.MAX_SAFE_INTEGER);
  }

  /** Skips one value of any type. */
  skip(): void {
    const pending = [1];
    while (pending.length > 0) {
      const top = pending.length - 1;
      const left = this.#passSmall(pending[top] ?? 0);
      if (left === 0) {
        pending.pop();
        continue;
      }
      pending[top] = left - 1;
      const inside = this.#skipOne();
      if (inside === 0) continue;
      if (pending.length >= MAX_DEPTH) malformed(`nested deeper than ${MAX_DEPTH}`);
      pending.push(inside);
    }
  }

  /**
   * Fast path: skips the small integers of a byte array, of which there are thousands. Returns how many of `count`
   * values are left.
   */
  #passSmall(count: number): number {
    const source = this.input;
    let at = this.at;
    let left = count;
    for (; left > 0; left--) {
      const item = source[at] ?? 0xff;
      if (item < 0x80) at++;
      else if (item === 0xcc && at + 1 < source.length) at += 2;
      else break;
    }
    this.at = at;
    return left;
  }

  /** Skips a scalar, or a container's header; returns the number of values inside it. */
  #skipOne(): number {
    const byte = this.peek();
    if (byte < 0x80 || byte >= 0xe0 || byte === 0xc0 || byte === 0xc2 || byte === 0xc3) {
      this.at++;
      return 0;
    }
    const items = this.#arrayCount(byte);
    if (items !== null) return this.#bounded('array', items, 1, Number.MAX_SAFE_INTEGER);
    const pairs = this.#mapCount(byte);
    if (pairs !== null) return 2 * this.#bounded('map', pairs, 2, Number.MAX_SAFE_INTEGER);
    this.advance(this.#binLength(byte) ?? this.#stringLength(byte) ?? this.#fixedLength(byte));
    return 0;
  }

  /** Consumes the header of a number or extension and returns the length of what follows it. */
  #fixedLength(byte: number): number {
    this.at++;
    if (byte >= 0xcc && byte <= 0xcf) return 1 << (byte - 0xcc);
    if (byte >= 0xd0 && byte <= 0xd3) return 1 << (byte - 0xd0);
    if (byte === 0xca) return 4;
    if (byte === 0xcb) return 8;
    if (byte >= 0xd4 && byte <= 0xd8) return 1 + (1 << (byte - 0xd4));
    if (byte >= 0xc7 && byte <= 0xc9) return 1 + this.#unsigned(1 << (byte - 0xc7));
    return malformed(`unknown type byte 0x${byte.toString(16)}`);
  }

  #integer(what: string): number {
    const byte = this.peek();
    this.at++;
    if (byte < 0x80) return byte;
    if (byte >= 0xe0) return byte - 0x100;
    if (byte >= 0xcc && byte <= 0xcf) return this.#unsigned(1 << (byte - 0xcc));
    if (byte >= 0xd0 && byte <= 0xd3) return this.#signed(1 << (byte - 0xd0));
    return malformed(`${what} is not an integer`);
  }

  /** Eight bytes are read as two halves, here and in `#signed`, because a BigInt would cost an allocation. */
  #unsigned(size: number): number {
    const at = this.advance(size);
    if (size === 1) return this.#view.getUint8(at);
    if (size === 2) return this.#view.getUint16(at);
    if (size === 4) return this.#view.getUint32(at);
    return this.#view.getUint32(at) * 2 ** 32 + this.#view.getUint32(at + 4);
  }

  #signed(size: number): number {
    const at = this.advance(size);
    if (size === 1) return this.#view.getInt8(at);
    if (size === 2) return this.#view.getInt16(at);
    if (size === 4) return this.#view.getInt32(at);
    return this.#view.getInt32(at) * 2 ** 32 + this.#view.getUint32(at + 4);
  }

  #stringLength(byte: number): number | null {
    if ((byte & 0xe0) === 0xa0) {
      this.at++;
      return byte & 0x1f;
    }
    return byte >= 0xd9 && byte <= 0xdb ? this.#prefixed(1 << (byte - 0xd9)) : null;
  }

  #binLength(byte: number): number | null {
    return byte >= 0xc4 && byte <= 0xc6 ? this.#prefixed(1 << (byte - 0xc4)) : null;
  }

  #arrayCount(byte: number): number | null {
    if ((byte & 0xf0) === 0x90) {
      this.at++;
      return byte & 0x0f;
    }
    return byte === 0xdc || byte === 0xdd ? this.#prefixed(byte === 0xdc ? 2 : 4) : null;
  }

  #mapCount(byte: number): number | null {
    if ((byte & 0xf0) === 0x80) {
      this.at++;
      return byte & 0x0f;
    }
    return byte === 0xde || byte === 0xdf ? this.#prefixed(byte === 0xde ? 2 : 4) : null;
  }

  #prefixed(size: number): number {
    this.at++;
    return this.#unsigned(size);
  }

  #bounded(what: string, count: number, bytesEach: number, max: number): number {
    if (count > max) malformed(`${what} has more than ${max} elements`);
    if (count * bytesEach > this.left) malformed('truncated');
    return count;
  }
}

/** True for the first byte of a map: fixmap, map 16 or map 32. */
export function isMapMarker(byte: number): boolean {
  return (byte & 0xf0) === 0x80 || byte === 0xde || byte === 0xdf;
}

function malformed(what: string): never {
  throw new MsgpackError(what);
}
