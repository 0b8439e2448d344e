import { ByteReader } from '../../lib/encoding/byte-reader.ts';
import { type VerificationCode, VerificationError } from '../../lib/errors/verification-error.ts';

/** Bounded big-endian reads, as TPM structures are marshalled (TPM 2.0 Library Part 2, section 4.10). */
export class TpmReader extends ByteReader {
  readonly #code: VerificationCode;
  readonly #what: string;

  /** @param code error code when the bytes end too early */
  constructor(bytes: Uint8Array, code: VerificationCode, what: string) {
    super(bytes);
    this.#code = code;
    this.#what = what;
  }

  u8(): number {
    return this.bigEndian(1);
  }

  u16(): number {
    return this.bigEndian(2);
  }

  u32(): number {
    return this.bigEndian(4);
  }

  /** A TPM2B: length u16, then that many bytes, at most `most`. @throws VerificationError */
  sized(most: number, field: string): Uint8Array {
    const length = this.u16();
    if (length > most)
      throw new VerificationError(this.#code, `${this.#what}: ${field} of ${length} bytes, at most ${most}`);
    return this.take(length);
  }

  protected truncated(): Error {
    return new VerificationError(this.#code, `${this.#what} ends after ${this.input.length} bytes`);
  }
}
