import { isBytes } from '../../lib/encoding/bytes.ts';
import { CborError, type CborValue, decodeCbor, isCborMap } from '../../lib/encoding/cbor.ts';
import { notVerifiable, UnknownDocumentVersion } from './refusals.ts';

/** Strict access to the fields of a measurement document in CBOR; unknown keys are ignored. */
export class ImageFields {
  readonly #entries: ReadonlyMap<number | string, CborValue>;
  /** Name of the file, and of the map within it. */
  readonly #place: string;

  private constructor(value: CborValue | undefined, place: string) {
    if (!isCborMap(value)) throw notVerifiable(`${place} is not a map`);
    this.#entries = value.entries;
    this.#place = place;
  }

  /** @throws AppraisalError IMAGE_NOT_VERIFIABLE for anything but a map of one of these versions */
  static parse(document: Uint8Array, file: string, ...supported: readonly number[]): ImageFields {
    const fields = new ImageFields(cborOf(document, file), file);
    if (supported.includes(fields.version)) return fields;
    throw new UnknownDocumentVersion(
      'IMAGE_NOT_VERIFIABLE',
      `${file} has unsupported version ${fields.version} (supported: ${supported.join(', ')})`,
    );
  }

  get version(): number {
    return this.integer('version', 0, 0xffff_ffff);
  }

  map(key: string): ImageFields {
    return new ImageFields(this.#entries.get(key), `${this.#place}: ${key}`);
  }

  /** At most `max` maps. */
  maps(key: string, max: number): readonly ImageFields[] {
    const value = this.#entries.get(key);
    if (!Array.isArray(value) || value.length > max) throw this.refusal(key, `is not a list of at most ${max}`);
    return (value as readonly CborValue[]).map((item, i) => new ImageFields(item, `${this.#place}: ${key}[${i}]`));
  }

  /** @param length number of bytes, or null for any */
  bytes(key: string, length: number | null): Uint8Array {
    const value = this.#entries.get(key);
    if (!isBytes(value) || (length !== null && value.length !== length))
      throw this.refusal(key, length === null ? 'is not bytes' : `is not ${length} bytes`);
    return value;
  }

  text(key: string): string {
    const value = this.#entries.get(key);
    if (typeof value !== 'string') throw this.refusal(key, 'is not a text');
    return value;
  }

  /** False when absent. */
  flag(key: string): boolean {
    const value = this.#entries.get(key);
    if (value === undefined) return false;
    if (typeof value !== 'object' || !('flag' in value) || value.flag === null)
      throw this.refusal(key, 'is neither true nor false');
    return value.flag;
  }

  /** Integer of `least` to `most`. */
  integer(key: string, least: number, most: number): number {
    const value = this.#entries.get(key);
    if (typeof value !== 'number' || value < least || value > most)
      throw this.refusal(key, `is not an integer of ${least} to ${most}`);
    return value;
  }

  refusal(key: string, detail: string): Error {
    return notVerifiable(`${this.#place}: ${key} ${detail}`);
  }
}

function cborOf(document: Uint8Array, file: string): CborValue {
  try {
    return decodeCbor(document);
  } catch (cause) {
    if (cause instanceof CborError) throw notVerifiable(`${file} is not CBOR`, cause);
    throw cause;
  }
}
