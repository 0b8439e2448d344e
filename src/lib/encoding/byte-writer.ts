/** A growing buffer, for the writers of binary formats and the readers of bodies. */
export class ByteWriter {
  protected out: Buffer;
  protected length = 0;

  /** @param room bytes that fit before it grows */
  constructor(room = 1024) {
    this.out = Buffer.allocUnsafe(room);
  }

  /** Appends `bytes` as they are. */
  raw(bytes: Uint8Array): this {
    this.reserve(bytes.length);
    this.out.set(bytes, this.length);
    this.length += bytes.length;
    return this;
  }

  /** Everything written so far, in this writer's own memory. */
  view(): Buffer {
    return this.out.subarray(0, this.length);
  }

  /** A copy of everything written so far. */
  finish(): Uint8Array {
    return new Uint8Array(this.view());
  }

  protected byte(value: number): this {
    this.reserve(1);
    this.out[this.length++] = value;
    return this;
  }

  /** @param size of `text` in UTF-8 */
  protected utf8(text: string, size: number): this {
    this.reserve(size);
    this.length += this.out.write(text, this.length, size);
    return this;
  }

  /** For the names of fields, which this loop writes faster than a call of `Buffer` does. */
  protected ascii(text: string): this {
    this.reserve(text.length);
    for (let at = 0; at < text.length; at++) this.out[this.length++] = text.charCodeAt(at);
    return this;
  }

  /** Makes room for `more` bytes, which may replace `out`. */
  protected reserve(more: number): void {
    if (this.length + more <= this.out.length) return;
    const grown = Buffer.allocUnsafe(this.out.length + Math.max(this.out.length, more + (more >> 1)));
    grown.set(this.out.subarray(0, this.length));
    this.out = grown;
  }
}

export const isShortAscii = (text: string): boolean => text.length < 32 && /^[ -~]*$/.test(text);
