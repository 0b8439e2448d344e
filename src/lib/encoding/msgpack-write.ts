import { ByteWriter, isShortAscii } from './byte-writer.ts';

/**
 * Writes MessagePack with the shortest encoding of every length and integer, as in recorded attestations
 * (notes/attestation.md section 3.3).
 */
export class MsgpackWriter extends ByteWriter {
  nil(): this {
    return this.byte(0xc0);
  }

  /** @param value 0 to 2^32 - 1 */
  uint(value: number): this {
    if (value < 0x80) return this.byte(value);
    if (value < 0x100) return this.byte(0xcc).byte(value);
    return value < 0x1_0000 ? this.#sized(0xcd, value, 2) : this.#sized(0xce, value, 4);
  }

  text(value: string): this {
    if (isShortAscii(value)) return this.byte(0xa0 | value.length).ascii(value);
    const size = Buffer.byteLength(value);
    return (size < 32 ? this.byte(0xa0 | size) : this.#lengthHeader(0xd9, size)).utf8(value, size);
  }

  /** The `bin` family. */
  bin(value: Uint8Array): this {
    return this.#lengthHeader(0xc4, value.length).raw(value);
  }

  /** One integer per byte: serde's encoding of a plain byte vector. */
  intArray(value: Uint8Array): this {
    this.array(value.length);
    this.reserve(2 * value.length);
    this.length = writeIntegers(value, this.out, this.length);
    return this;
  }

  /** Header of an array of `count` elements, to be written next. */
  array(count: number): this {
    if (count < 16) return this.byte(0x90 | count);
    return count < 0x1_0000 ? this.#sized(0xdc, count, 2) : this.#sized(0xdd, count, 4);
  }

  /** Header of a map of `count` pairs, to be written next. At most 15 pairs, which no struct here exceeds. */
  map(count: number): this {
    if (count > 15) throw new RangeError('a map of more than 15 pairs is never written');
    return this.byte(0x80 | count);
  }

  #lengthHeader(first: number, length: number): this {
    if (length < 0x100) return this.byte(first).byte(length);
    return length < 0x1_0000 ? this.#sized(first + 1, length, 2) : this.#sized(first + 2, length, 4);
  }

  #sized(first: number, value: number, size: 2 | 4): this {
    this.reserve(1 + size);
    this.out[this.length] = first;
    this.out.writeUIntBE(value, this.length + 1, size);
    this.length += 1 + size;
    return this;
  }
}

/**
 * The loop has no branch, which random bytes would make the CPU mispredict. Nothing follows it: V8 compiles a long
 * loop before the code behind it has ever run, and can then deoptimize there at every call.
 * @returns the position after them
 */
function writeIntegers(bytes: Uint8Array, out: Uint8Array, start: number): number {
  const { length } = bytes;
  let at = start;
  for (let i = 0; i < length; i++) {
    const byte = bytes[i] ?? 0;
    out[at] = 0xcc;
    at += byte >> 7;
    out[at++] = byte;
  }
  return at;
}
