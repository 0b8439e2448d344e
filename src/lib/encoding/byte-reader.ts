/** A bounds-checked cursor, for the readers of binary formats. Its results are views, not copies. */
export abstract class ByteReader {
  protected readonly input: Uint8Array;
  /** Of the next byte to be read. */
  protected at = 0;

  constructor(input: Uint8Array) {
    this.input = input;
  }

  /** The error for `length` bytes of `field` that are not there. */
  protected abstract truncated(length: number, field: string): Error;

  get offset(): number {
    return this.at;
  }

  get left(): number {
    return this.input.length - this.at;
  }

  /** @throws the error of `truncated` when fewer than `length` bytes are left */
  take(length: number, field = ''): Uint8Array {
    return this.input.subarray(this.advance(length, field), this.at);
  }

  /** Everything not read yet. */
  rest(): Uint8Array {
    return this.take(this.left);
  }

  /** An unsigned integer of at most 4 bytes. @throws as `take` */
  littleEndian(length: number, field = ''): number {
    const start = this.advance(length, field);
    let value = 0;
    for (let at = this.at - 1; at >= start; at--) value = value * 256 + (this.input[at] ?? 0);
    return value;
  }

  /** As `littleEndian`, with the most significant byte first. */
  bigEndian(length: number): number {
    let value = 0;
    for (let at = this.advance(length); at < this.at; at++) value = value * 256 + (this.input[at] ?? 0);
    return value;
  }

  /** Passes `length` bytes, and returns the offset of the first. @throws as `take` */
  protected advance(length: number, field = ''): number {
    if (length > this.left) throw this.truncated(length, field);
    this.at += length;
    return this.at - length;
  }
}
