import { VerificationError } from '../../lib/errors/verification-error.js';

/** A bounds-checked cursor over the bytes of a report, little-endian. All results are views, not copies. */
export class ReportReader {
  readonly #bytes: Uint8Array;
  readonly #what: string;
  #at = 0;

  constructor(bytes: Uint8Array, what: string) {
    this.#bytes = bytes;
    this.#what = what;
  }

  get left(): number {
    return this.#bytes.length - this.#at;
  }

  /** @throws VerificationError GPU_REPORT_MALFORMED when fewer than `length` bytes are left */
  bytes(length: number, field: string): Uint8Array {
    if (length > this.left) throw this.malformed(`${field} needs ${length} bytes, ${this.left} are left`);
    this.#at += length;
    return this.#bytes.subarray(this.#at - length, this.#at);
  }

  /** @param length of the integer, at most 4 @throws VerificationError GPU_REPORT_MALFORMED */
  integer(length: number, field: string): number {
    return this.bytes(length, field).reduceRight((value, byte) => value * 256 + byte, 0);
  }

  /** @throws VerificationError GPU_REPORT_MALFORMED unless the next integer is `expected` */
  expect(expected: number, length: number, field: string): void {
    const value = this.integer(length, field);
    if (value !== expected) throw this.malformed(`${field} is ${value}, not ${expected}`);
  }

  malformed(detail: string): VerificationError {
    return new VerificationError('GPU_REPORT_MALFORMED', `${this.#what}: ${detail}`);
  }
}
