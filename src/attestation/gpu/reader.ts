import { ByteReader } from '../../lib/encoding/byte-reader.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';

/** Reads the bytes of a report. Every method throws VerificationError GPU_REPORT_MALFORMED when they end too early. */
export class ReportReader extends ByteReader {
  readonly #what: string;

  constructor(bytes: Uint8Array, what: string) {
    super(bytes);
    this.#what = what;
  }

  /** @throws VerificationError GPU_REPORT_MALFORMED unless the next integer is `expected` */
  expect(expected: number, length: number, field: string): void {
    const value = this.littleEndian(length, field);
    if (value !== expected) throw this.malformed(`${field} is ${value}, not ${expected}`);
  }

  malformed(detail: string): VerificationError {
    return new VerificationError('GPU_REPORT_MALFORMED', `${this.#what}: ${detail}`);
  }

  protected truncated(length: number, field: string): Error {
    return this.malformed(`${field} needs ${length} bytes, ${this.left} are left`);
  }
}
