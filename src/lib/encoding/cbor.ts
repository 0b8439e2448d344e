import { DstackError } from '../errors/base.ts';
import { ByteReader } from './byte-reader.ts';
import { utf8 } from './utf8.ts';

/** The bytes are not valid CBOR (RFC 8949) or exceed this decoder's limits. */
export class CborError extends DstackError<'CBOR_MALFORMED'> {
  constructor(message: string) {
    super('CBOR_MALFORMED', message);
  }
}

/**
 * A CBOR value. Integers beyond 2^53 are bigint. `simple` represents null, undefined, booleans and floats; attestation
 * documents use them only to mark an absent field.
 */
export type CborValue =
  | number
  | bigint
  | string
  | Uint8Array
  | readonly CborValue[]
  | CborMap
  | CborSimple
  | CborTagged;

/** Keys are integers or texts, each at most once. */
export interface CborMap {
  readonly kind: 'map';
  readonly entries: ReadonlyMap<number | string, CborValue>;
}

export interface CborSimple {
  readonly kind: 'simple';
  readonly absent: boolean;
  /** null for everything but booleans. */
  readonly flag: boolean | null;
}

export interface CborTagged {
  readonly kind: 'tag';
  readonly tag: number;
  readonly value: CborValue;
}

const MAX_DEPTH = 8;
const MAX_VALUES = 65_536;
const BREAK = 0xff;

/**
 * Decodes exactly one CBOR value that fills `bytes`. Definite and indefinite lengths are accepted, duplicate keys
 * refused; at most 8 levels and 65 536 values. Not a library: cborg refuses strings in chunks, and cbor2 misses a
 * repeated key in two encodings.
 * @throws CborError
 */
export function decodeCbor(bytes: Uint8Array): CborValue {
  const reader = new CborReader(bytes);
  const value = reader.value(0);
  reader.end();
  return value;
}

/** As `decodeCbor`, for a value at the start of a buffer of fixed size: what follows is ignored. @throws CborError */
export function decodeLeadingCbor(bytes: Uint8Array): CborValue {
  return new CborReader(bytes).value(0);
}

/** True for a map. TypeScript cannot narrow the union by `kind` alone. */
export function isCborMap(value: CborValue | undefined): value is CborMap {
  return typeof value === 'object' && 'kind' in value && value.kind === 'map';
}

class CborReader extends ByteReader {
  #values = 0;

  constructor(bytes: Uint8Array) {
    // A plain Uint8Array even when given a Buffer, so that every byte string is one too.
    super(new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.byteLength));
  }

  protected truncated(): Error {
    return new CborError('truncated');
  }

  end(): void {
    if (this.left !== 0) malformed(`${this.left} trailing bytes`);
  }

  value(depth: number): CborValue {
    if (depth > MAX_DEPTH) malformed(`nested deeper than ${MAX_DEPTH}`);
    if (++this.#values > MAX_VALUES) malformed(`more than ${MAX_VALUES} values`);
    const first = this.bigEndian(1);
    const info = first & 0x1f;
    switch (first >> 5) {
      case 0:
        return this.#argument(info);
      case 1:
        return this.#negative(info);
      case 2:
        return this.#string(info, 2);
      case 3:
        return this.#text(info);
      case 4:
        return this.#array(info, depth);
      case 5:
        return this.#map(info, depth);
      case 6:
        return { kind: 'tag', tag: this.#length(info), value: this.value(depth + 1) };
      default:
        return this.#simple(info);
    }
  }

  #negative(info: number): number | bigint {
    const magnitude = this.#argument(info);
    return typeof magnitude === 'bigint' ? -1n - magnitude : -1 - magnitude;
  }

  /** Bytes of a definite string, or of the definite chunks of an indefinite one (RFC 8949 section 3.2.3). */
  #string(info: number, major: number): Uint8Array {
    if (info !== 31) return this.take(this.#length(info));
    const chunks: Uint8Array[] = [];
    for (let first = this.bigEndian(1); first !== BREAK; first = this.bigEndian(1)) {
      if (first >> 5 !== major || (first & 0x1f) === 31) malformed('string chunk of another type');
      if (++this.#values > MAX_VALUES) malformed(`more than ${MAX_VALUES} values`);
      chunks.push(this.take(this.#length(first & 0x1f)));
    }
    return Uint8Array.from(Buffer.concat(chunks));
  }

  #text(info: number): string {
    const bytes = this.#string(info, 3);
    try {
      return utf8.decode(bytes);
    } catch {
      return malformed('text is not UTF-8');
    }
  }

  #array(info: number, depth: number): CborValue[] {
    const items: CborValue[] = [];
    if (info === 31) {
      while (!this.#takeBreak()) items.push(this.value(depth + 1));
      return items;
    }
    const count = this.#length(info);
    if (count > this.left) malformed('truncated');
    for (let i = 0; i < count; i++) items.push(this.value(depth + 1));
    return items;
  }

  #map(info: number, depth: number): CborMap {
    const entries = new Map<number | string, CborValue>();
    const count = info === 31 ? null : this.#length(info);
    for (let i = 0; count === null ? !this.#takeBreak() : i < count; i++) {
      const key = this.value(depth + 1);
      if (typeof key !== 'number' && typeof key !== 'string') return malformed('map key is neither integer nor text');
      if (entries.has(key)) malformed(`map has key ${key} twice`);
      entries.set(key, this.value(depth + 1));
    }
    return { kind: 'map', entries };
  }

  #simple(info: number): CborSimple {
    if (info === 24 && this.bigEndian(1) < 32) malformed('two-byte simple value below 32');
    if (info >= 25 && info <= 27) this.take(1 << (info - 24));
    if (info > 27) malformed('break or reserved value outside a container');
    return {
      kind: 'simple',
      absent: info === 22 || info === 23,
      flag: info === 20 ? false : info === 21 ? true : null,
    };
  }

  #takeBreak(): boolean {
    if (this.input[this.at] !== BREAK) return false;
    this.at++;
    return true;
  }

  #length(info: number): number {
    const length = this.#argument(info);
    return typeof length === 'number' ? length : malformed('truncated');
  }

  #argument(info: number): number | bigint {
    if (info < 24) return info;
    if (info > 27) malformed(`additional information ${info}`);
    if (info < 27) return this.bigEndian(1 << (info - 24));
    const value = Buffer.from(this.take(8)).readBigUInt64BE();
    return value <= BigInt(Number.MAX_SAFE_INTEGER) ? Number(value) : value;
  }
}

function malformed(what: string): never {
  throw new CborError(what);
}
