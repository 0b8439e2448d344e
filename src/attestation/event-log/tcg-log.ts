import { ByteReader } from '../../lib/encoding/byte-reader.ts';
import { malformedLog } from './log-error.ts';

/** Largest count or length in a log (notes/attestation.md section 2.1). */
const MAX_FIELD = 65_536;
/** Largest log; recorded ones have 64 KiB at most. */
const MAX_LOG_BYTES = 4 * 1024 * 1024;

const EV_NO_ACTION = 3;
const SPEC_ID = Buffer.from('Spec ID Event03\0', 'latin1');

/** TPM_ALG_ID → digest size. The table of sizes in the log's first record is ignored. */
const DIGEST_SIZES: ReadonlyMap<number, number> = new Map([
  [0x0004, 20],
  [0x000b, 32],
  [0x000c, 48],
  [0x000d, 64],
]);

/**
 * TCG_PCR_EVENT2 (TCG PC Client Platform Firmware Profile, section "Crypto Agile Log Entry Format"). Byte fields are
 * copies.
 */
export interface TcgRecord {
  readonly register: number;
  readonly eventType: number;
  readonly digests: readonly TcgDigest[];
  readonly payload: Uint8Array;
}

export interface TcgDigest {
  /** TPM_ALG_ID. */
  readonly algorithm: number;
  readonly digest: Uint8Array;
}

/** Reads a crypto-agile TCG log: little-endian, at most 4 MiB, never past the end. */
export class TcgLogReader extends ByteReader {
  /**
   * Skips the first record, which has the old SHA-1 layout and holds the Spec ID event.
   * @throws VerificationError EVENT_LOG_MALFORMED
   */
  constructor(log: Uint8Array) {
    // A plain Uint8Array even when given a Buffer, whose slice() does not copy.
    super(new Uint8Array(log.buffer, log.byteOffset, log.byteLength));
    if (log.length > MAX_LOG_BYTES) malformedLog(`more than ${MAX_LOG_BYTES} bytes`);
    this.littleEndian(4);
    if (this.littleEndian(4) !== EV_NO_ACTION) malformedLog('first record is no Spec ID event');
    this.take(20);
    const header = this.take(this.#length('size of the Spec ID event'));
    if (!SPEC_ID.equals(header.subarray(0, SPEC_ID.length))) malformedLog('first record is no Spec ID event');
  }

  /**
   * The next u32, a register or the end mark, without consuming it.
   * @throws VerificationError EVENT_LOG_MALFORMED
   */
  peek(): number {
    const value = this.littleEndian(4);
    this.at -= 4;
    return value;
  }

  /** @throws VerificationError EVENT_LOG_MALFORMED */
  record(): TcgRecord {
    const register = this.littleEndian(4);
    const eventType = this.littleEndian(4);
    const digests: TcgDigest[] = [];
    const count = this.#length('digest count');
    for (let i = 0; i < count; i++) {
      const algorithm = this.littleEndian(2);
      const size = DIGEST_SIZES.get(algorithm) ?? malformedLog('unknown digest algorithm');
      digests.push({ algorithm, digest: this.take(size).slice() });
    }
    const payload = this.take(this.#length('event size')).slice();
    return { register, eventType, digests, payload };
  }

  protected truncated(): never {
    return malformedLog('truncated');
  }

  /** A count or length, at most MAX_FIELD. */
  #length(what: string): number {
    const value = this.littleEndian(4);
    return value <= MAX_FIELD ? value : malformedLog(`${what} is more than ${MAX_FIELD}`);
  }
}
