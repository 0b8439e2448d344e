import { equalBytes } from '../../lib/encoding/bytes.ts';
import { ReportReader } from './reader.ts';

export interface OpaqueField {
  readonly value: Uint8Array;
  /** Only in the versioned encoding. */
  readonly valueType: number | null;
}

/** What a device says about itself beside its measurements. */
export interface OpaqueData {
  readonly layout: 'legacy' | 'versioned';
  readonly version: number;
  readonly fields: ReadonlyMap<number, OpaqueField>;
}

const MAGIC = Buffer.from('NVDAOD', 'latin1');
const NEWEST_VERSION = 2;
/** Holds the version where the encoding does not. */
const VERSION_FIELD = 34;

/**
 * Reads the opaque data of a report (notes/gpu-evidence.md section 2.3). Unknown fields are kept.
 * @throws VerificationError GPU_REPORT_MALFORMED
 */
export function readOpaqueData(bytes: Uint8Array): OpaqueData {
  const reader = new ReportReader(bytes, 'the opaque data of the GPU report');
  const isVersioned = equalBytes(bytes.subarray(0, MAGIC.length), MAGIC);
  const major = isVersioned ? readVersion(reader) : null;
  const fields = new Map<number, OpaqueField>();
  while (reader.left > 0) {
    const id = reader.littleEndian(2, 'an id');
    if (fields.has(id)) throw reader.malformed(`field ${id} twice`);
    const valueType = isVersioned ? reader.littleEndian(2, 'the type of a value') : null;
    fields.set(id, { valueType, value: reader.take(reader.littleEndian(2, 'the size of a value'), `field ${id}`) });
  }
  const version =
    major ?? (fields.get(VERSION_FIELD)?.value ?? new Uint8Array()).reduceRight((n, byte) => n * 256 + byte, 0);
  if (version > NEWEST_VERSION) throw reader.malformed(`version ${version}, at most ${NEWEST_VERSION}`);
  return { layout: isVersioned ? 'versioned' : 'legacy', version, fields };
}

/** @returns the major version */
function readVersion(reader: ReportReader): number {
  reader.take(MAGIC.length, 'the magic');
  reader.expect(0, 2, 'the profile');
  const major = reader.littleEndian(1, 'the version');
  reader.take(3, 'the version');
  return major;
}
