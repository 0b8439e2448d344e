import { ByteWriter } from './byte-writer.ts';
import { ScaleError } from './scale.ts';

/**
 * Writes SCALE primitives (notes/attestation.md section 3.1); compact integers in their shortest form.
 * Every method throws ScaleError for a value its encoding cannot hold, and returns the writer.
 */
export class ScaleWriter extends ByteWriter {
  u8(value: number): this {
    return this.#littleEndian(value, 1);
  }

  u16(value: number): this {
    return this.#littleEndian(value, 2);
  }

  u32(value: number): this {
    return this.#littleEndian(value, 4);
  }

  u64(value: bigint): this {
    if (value < 0n || value > 0xffff_ffff_ffff_ffffn) throw new ScaleError('integer outside 64 bits');
    return this.u32(Number(value & 0xffff_ffffn)).u32(Number(value >> 32n));
  }

  bool(value: boolean): this {
    return this.u8(value ? 1 : 0);
  }

  /** A compact integer of at most 32 bits. */
  compact(value: number): this {
    if (!Number.isInteger(value)) throw new ScaleError('not an integer');
    if (value < 2 ** 6) return this.u8(value * 4);
    if (value < 2 ** 14) return this.u16(value * 4 + 1);
    if (value < 2 ** 30) return this.u32(value * 4 + 2);
    return this.u8(3).u32(value);
  }

  bytes(bytes: Uint8Array): this {
    return this.compact(bytes.length).raw(bytes);
  }

  string(text: string): this {
    const size = Buffer.byteLength(text);
    return this.compact(size).utf8(text, size);
  }

  /** `null` is None. */
  option<T>(value: T | null, write: (writer: this, value: T) => void): this {
    this.bool(value !== null);
    if (value !== null) write(this, value);
    return this;
  }

  vector<T>(items: readonly T[], write: (writer: this, item: T) => void): this {
    this.compact(items.length);
    for (const item of items) write(this, item);
    return this;
  }

  #littleEndian(value: number, width: 1 | 2 | 4): this {
    if (!Number.isInteger(value) || value < 0 || value >= 2 ** (8 * width))
      throw new ScaleError(`integer outside ${8 * width} bits`);
    for (let i = 0; i < width; i++) this.byte(value >>> (8 * i));
    return this;
  }
}
