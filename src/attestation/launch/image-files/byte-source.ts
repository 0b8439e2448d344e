import { createHash } from 'node:crypto';
import { notVerifiable } from '../refusals.ts';

const CHUNK_BYTES = 2 ** 20;

/** Bytes that may be too many for memory: a disk, a partition, a file or a part of one. No read leaves its bounds. */
export class ByteSource {
  /** For errors, such as "the boot partition". */
  readonly name: string;
  readonly size: number;
  readonly #read: (offset: number, length: number) => Buffer;

  /** @param read is asked only for bytes below `size`, and returns all of them */
  constructor(name: string, size: number, read: (offset: number, length: number) => Buffer) {
    this.name = name;
    this.size = size;
    this.#read = read;
  }

  static of(name: string, bytes: Uint8Array): ByteSource {
    const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
    return new ByteSource(name, buffer.length, (offset, length) => buffer.subarray(offset, offset + length));
  }

  /** @throws AppraisalError IMAGE_NOT_VERIFIABLE beyond the end */
  read(offset: number, length: number): Buffer {
    this.#assertWithin(offset, length);
    return this.#read(offset, length);
  }

  /** @throws AppraisalError IMAGE_NOT_VERIFIABLE beyond the end */
  part(start: number, size: number, name = this.name): ByteSource {
    this.#assertWithin(start, size);
    return new ByteSource(name, size, (offset, length) => this.#read(start + offset, length));
  }

  /** The same bytes, cut to `size` or followed by zeros. */
  resized(size: number): ByteSource {
    return new ByteSource(this.name, size, (offset, length) => {
      const present = Math.min(length, this.size - offset);
      const bytes = Buffer.alloc(length);
      if (present > 0) this.#read(offset, present).copy(bytes);
      return bytes;
    });
  }

  /** @param detail continues a sentence whose subject is this source */
  refusal(detail: string): Error {
    return notVerifiable(`${this.name} ${detail}`);
  }

  #assertWithin(offset: number, length: number): void {
    if (offset < 0 || length < 0) throw this.refusal('has a part that ends before it starts');
    if (offset + length > this.size)
      throw this.refusal(`is cut short: it has ${this.size} bytes, and needs at least ${offset + length}`);
  }
}

/** One event as a vTPM and as a trust domain measure it. */
export interface Digests {
  readonly sha256: Uint8Array;
  readonly sha384: Uint8Array;
}

/** Hashes the sources one after the other. */
export function digestsOf(...sources: readonly ByteSource[]): Digests {
  const sha256 = createHash('sha256');
  const sha384 = createHash('sha384');
  for (const source of sources) {
    for (let offset = 0; offset < source.size; offset += CHUNK_BYTES) {
      const chunk = source.read(offset, Math.min(CHUNK_BYTES, source.size - offset));
      sha256.update(chunk);
      sha384.update(chunk);
    }
  }
  return { sha256: new Uint8Array(sha256.digest()), sha384: new Uint8Array(sha384.digest()) };
}
