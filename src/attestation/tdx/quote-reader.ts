import { ByteReader } from '../../lib/encoding/byte-reader.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';

/** Longest accepted quote; also bounds every variable length inside (real ones take about 5 KiB). */
export const MAX_QUOTE_LENGTH = 1 << 20;

/** Reads the bytes of a quote. Every method throws VerificationError QUOTE_MALFORMED when they end too early. */
export class QuoteReader extends ByteReader {
  /** @throws VerificationError QUOTE_MALFORMED when bytes are left */
  end(field: string): void {
    if (this.left > 0) throw new VerificationError('QUOTE_MALFORMED', `${field} has ${this.left} bytes too many`);
  }

  u16(field: string): number {
    return this.littleEndian(2, field);
  }

  u32(field: string): number {
    return this.littleEndian(4, field);
  }

  protected truncated(length: number, field: string): Error {
    const detail = `${field} needs ${length} bytes, ${this.left} are left`;
    return new VerificationError('QUOTE_MALFORMED', `quote truncated: ${detail}`);
  }
}
