import { isAllZero } from '../../lib/encoding/bytes.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { ReportReader } from './reader.ts';

export const MAX_REPORT_LENGTH = 64 * 1024;

const SPDM_1_1 = 0x11;
const GET_MEASUREMENTS = 0xe0;
const MEASUREMENTS = 0x60;
const NONCE_LENGTH = 32;
const SIGNATURE_LENGTH = 96;

/** A device's report: the request it answers and its answer, as exchanged by SPDM 1.1 (DSP0274). */
export interface GpuReport {
  /** What the requester asked the device to sign, 32 bytes. */
  readonly nonce: Uint8Array;
  readonly blockCount: number;
  /** The measurement blocks, for `readMeasurements`. */
  readonly record: Uint8Array;
  /** For `readOpaqueData`. */
  readonly opaque: Uint8Array;
  /** Everything before the signature. */
  readonly signed: Uint8Array;
  /** r‖s on P-384. */
  readonly signature: Uint8Array;
}

/**
 * Splits a report into its parts (notes/gpu-evidence.md section 2.1); verifies nothing.
 * @param options.allowTrailingZeros accept zeros behind the signature, which some drivers leave there
 * @throws VerificationError GPU_REPORT_MALFORMED, GPU_REPORT_VERSION_UNSUPPORTED
 */
export function parseReport(
  bytes: Uint8Array,
  { allowTrailingZeros = false }: { readonly allowTrailingZeros?: boolean } = {},
): GpuReport {
  const reader = new ReportReader(bytes, 'the GPU report');
  if (bytes.length > MAX_REPORT_LENGTH) throw reader.malformed(`${bytes.length} bytes, at most ${MAX_REPORT_LENGTH}`);
  expectVersion(reader);
  reader.expect(GET_MEASUREMENTS, 1, 'the request code');
  if ((reader.littleEndian(1, 'the request attributes') & 1) === 0)
    throw reader.malformed('no signature was requested');
  reader.expect(0xff, 1, 'the measurement operation');
  const nonce = reader.take(NONCE_LENGTH, 'the nonce of the requester');
  reader.take(1, 'the slot');
  expectVersion(reader);
  reader.expect(MEASUREMENTS, 1, 'the response code');
  reader.take(2, 'the response parameters');
  const blockCount = reader.littleEndian(1, 'the number of blocks');
  const record = reader.take(reader.littleEndian(3, 'the length of the record'), 'the measurement record');
  reader.take(NONCE_LENGTH, 'the nonce of the responder');
  const opaque = reader.take(reader.littleEndian(2, 'the length of the opaque data'), 'the opaque data');
  const signed = bytes.subarray(0, bytes.length - reader.left);
  const signature = reader.take(SIGNATURE_LENGTH, 'the signature');
  const rest = reader.take(reader.left, 'the rest');
  if (rest.length > 0 && !(allowTrailingZeros && isAllZero(rest)))
    throw reader.malformed(`${rest.length} bytes behind the signature`);
  return { nonce, blockCount, record, opaque, signed, signature };
}

/** Version 1.2 signs other bytes. */
function expectVersion(reader: ReportReader): void {
  const version = reader.littleEndian(1, 'the SPDM version');
  if (version !== SPDM_1_1)
    throw new VerificationError(
      'GPU_REPORT_VERSION_UNSUPPORTED',
      `the GPU report is of SPDM version ${version >> 4}.${version & 15}, not 1.1`,
    );
}

const MAX_BLOCKS = 64;
const DMTF = 1;
/** DSP0274: digest of mutable firmware. */
const VALUE_TYPE = 1;
const VALUE_LENGTH = 48;

/**
 * The measurements of a GPU or switch by their index of 1 to 64, SHA-384 each; all zeros where nothing was measured.
 * @throws VerificationError GPU_REPORT_MALFORMED
 */
export function readMeasurements({
  record,
  blockCount,
}: Pick<GpuReport, 'record' | 'blockCount'>): ReadonlyMap<number, Uint8Array> {
  const reader = new ReportReader(record, 'the measurement record of the GPU report');
  const found = new Map<number, Uint8Array>();
  while (reader.left > 0) {
    const index = reader.littleEndian(1, 'an index');
    if (index < 1 || index > MAX_BLOCKS || found.has(index))
      throw reader.malformed(`a wrong or repeated index ${index}`);
    reader.expect(DMTF, 1, 'the specification of a block');
    reader.expect(VALUE_LENGTH + 3, 2, 'the size of a block');
    reader.expect(VALUE_TYPE, 1, 'the type of a block');
    reader.expect(VALUE_LENGTH, 2, 'the size of a value');
    found.set(index, reader.take(VALUE_LENGTH, 'a value'));
  }
  if (found.size !== blockCount) throw reader.malformed(`${found.size} blocks, not the ${blockCount} it announces`);
  return found;
}
