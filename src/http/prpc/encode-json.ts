import type { DescMessage, MessageInitShape } from '@bufbuild/protobuf';
import { perObject } from '../../lib/async/per-object.ts';
import { escapeUnit } from '../../lib/encoding/printable.ts';
import { type IntegerKind, type PrpcField, prpcFields, type ScalarKind } from './field-shape.ts';
import { INTEGER_RANGES } from './json-scalar.ts';

const EMPTY = 'google.protobuf.Empty';

type Source = Readonly<Record<string, unknown>>;
type Encode = (source: Source) => string;
type EncodeValue = (value: unknown) => string;

/**
 * Encodes an answer in prpc JSON (notes/prpc.md section 6): compact, every field in declaration order under its
 * snake_case name, bytes as lower-case hex, 64-bit integers as exact numbers, unset values as `null`.
 * google.protobuf.Empty is `null`. Takes messages and initializers; absent fields have their default values.
 *
 * The text is pure ASCII, so its length is its Content-Length: the published JavaScript client compares the header with
 * a count of characters and would wait for bytes that never come (notes/sdk-contract.md section 2). Throws TypeError or
 * RangeError when a value is not of its field's type: a bug here, never the caller's mistake.
 */
export function encodePrpcJson<D extends DescMessage>(desc: D, message: MessageInitShape<D>): string {
  if (desc.typeName === EMPTY) return 'null';
  return messageEncoder(desc)(message as Source);
}

/** Names, versions and hashes, which need no escapes. */
const SHORT_AND_PLAIN = /^[\w.:-]{0,64}$/;

/** A JSON string literal in ASCII: mandatory escapes, and `\uXXXX` for all other characters. */
export function asciiJsonString(text: string): string {
  if (SHORT_AND_PLAIN.test(text)) return `"${text}"`;
  const json = JSON.stringify(text);
  // Any other character takes more than one byte. Counting bytes is much faster than searching long answers.
  return Buffer.byteLength(json, 'utf8') === json.length ? json : json.replace(/[\u0080-\uffff]/g, escapeUnit);
}

/** Compiled once per message type. */
const messageEncoder = perObject((desc: DescMessage): Encode => {
  const fields = prpcFields(desc).map((field) => ({
    key: `${asciiJsonString(field.name)}:`,
    local: field.local,
    isOmitted: omission(field),
    encode: fieldEncoder(field),
  }));
  return (source) => {
    let json = '';
    for (const { key, local, isOmitted, encode } of fields) {
      const value = source[local];
      if (isOmitted?.(value)) continue;
      json += json === '' ? key : `,${key}`;
      json += encode(value);
    }
    return `{${json}}`;
  };
});

/** An `optional` field that is set to 0 is not empty. */
function omission({ omitEmpty, nullable }: PrpcField): ((value: unknown) => boolean) | null {
  if (!omitEmpty) return null;
  return nullable ? (value) => value === undefined : isEmpty;
}

function isEmpty(value: unknown): boolean {
  if (value instanceof Uint8Array || Array.isArray(value)) return value.length === 0;
  return value === undefined || value === '' || value === false || value === 0 || value === 0n;
}

function fieldEncoder(field: PrpcField): EncodeValue {
  const { value: type, name } = field;
  // Resolved on use, not at compile time: a message type can contain itself.
  const encode: EncodeValue =
    type.message === null ? scalarEncoder(type.kind, name) : (value) => messageEncoder(type.message)(value as Source);
  if (field.repeated) return (value) => (value === undefined ? '[]' : encodeList(value as readonly unknown[], encode));
  const unset = field.nullable || type.message !== null ? 'null' : encode(DEFAULTS[type.kind]);
  return (value) => (value === undefined || value === null ? unset : encode(value));
}

const DEFAULTS: Readonly<Record<ScalarKind, unknown>> = {
  string: '',
  bytes: new Uint8Array(0),
  bool: false,
  int32: 0,
  uint32: 0,
  int64: 0n,
  uint64: 0n,
};

function encodeList(values: readonly unknown[], encode: EncodeValue): string {
  let json = '';
  for (const value of values) json += json === '' ? encode(value) : `,${encode(value)}`;
  return `[${json}]`;
}

function scalarEncoder(kind: ScalarKind, name: string): EncodeValue {
  switch (kind) {
    case 'string':
      return stringEncoder(name);
    case 'bytes':
      return (value) => {
        if (!(value instanceof Uint8Array)) throw new TypeError(`prpc: ${name} is not bytes`);
        // On long evidence, this takes a third of the time of `toHex`.
        return `"${Buffer.from(value.buffer, value.byteOffset, value.length).toString('hex')}"`;
      };
    case 'bool':
      return (value) => {
        if (typeof value !== 'boolean') throw new TypeError(`prpc: ${name} is not a boolean`);
        return value ? 'true' : 'false';
      };
    default:
      return integerEncoder(kind, name);
  }
}

/** Characters from which on a field's last text is remembered; longer than any key. */
const LONG_TEXT = 1024;

/** Event logs and Compose files rarely change between two answers, and escaping them is a third of `Info`. */
function stringEncoder(name: string): EncodeValue {
  let last = { text: '', json: '' };
  return (text) => {
    if (typeof text !== 'string') throw new TypeError(`prpc: ${name} is not a string`);
    if (text.length < LONG_TEXT) return asciiJsonString(text);
    if (text !== last.text) last = { text, json: asciiJsonString(text) };
    return last.json;
  };
}

function integerEncoder(kind: IntegerKind, name: string): EncodeValue {
  const { min, max, wide } = INTEGER_RANGES[kind];
  return (value) => {
    const integer = wide ? typeof value === 'bigint' : Number.isInteger(value);
    if (!integer) throw new TypeError(`prpc: ${name} is not an integer of its kind`);
    if ((value as number | bigint) < min || (value as number | bigint) > max)
      throw new RangeError(`prpc: ${name} is out of range`);
    return String(value);
  };
}
