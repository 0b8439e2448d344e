import { type DescMessage, ScalarType } from '@bufbuild/protobuf';
import { WireType } from '@bufbuild/protobuf/wire';
import { FeatureSet_FieldPresence } from '@bufbuild/protobuf/wkt';

type Value = string | Uint8Array | number;
type Fields = Readonly<Record<string, Value | readonly Value[] | undefined>>;

/** Encodes a message after `offset` bytes, which the caller must fill. */
export type FlatEncoder = (message: object, offset: number) => Buffer;

/**
 * An encoder for a message of strings, bytes and optional counters alone, as keys, signatures and certificates are; null
 * for others. It writes into one pooled buffer, where the library allocates three ArrayBuffers for the answer of GetKey.
 */
export function flatEncoder({ fields }: DescMessage): FlatEncoder | null {
  const isFlat = fields.every(
    ({ fieldKind, scalar, presence }) =>
      fieldKind !== 'map' &&
      (scalar === ScalarType.UINT32
        ? presence === FeatureSet_FieldPresence.EXPLICIT
        : (scalar === ScalarType.STRING || scalar === ScalarType.BYTES) &&
          presence === FeatureSet_FieldPresence.IMPLICIT),
  );
  if (!isFlat) return null;
  const layout = fields
    .map(({ localName, number, scalar }) => ({
      name: localName,
      tag: number * 8 + (scalar === ScalarType.UINT32 ? WireType.Varint : WireType.LengthDelimited),
    }))
    .sort((a, b) => a.tag - b.tag);
  const eachValue = (message: object, visit: (tag: number, value: Value) => void): void => {
    for (const { name, tag } of layout) {
      const value = (message as Fields)[name] ?? '';
      if (Array.isArray(value)) for (const item of value) visit(tag, item);
      else if (typeof value === 'number' || value.length > 0) visit(tag, value as Value);
    }
  };
  return (message, offset) => {
    let size = offset;
    eachValue(message, (tag, value) => {
      const prefix = varintOf(value);
      size += varintSize(tag) + varintSize(prefix) + (typeof value === 'number' ? 0 : prefix);
    });
    const bytes = Buffer.allocUnsafe(size);
    let at = offset;
    eachValue(message, (tag, value) => {
      const prefix = varintOf(value);
      at = writeVarint(bytes, writeVarint(bytes, at, tag), prefix);
      if (typeof value === 'number') return;
      if (typeof value === 'string') bytes.write(value, at);
      else bytes.set(value, at);
      at += prefix;
    });
    return bytes;
  };
}

/** A number itself, or the length that precedes other values. */
const varintOf = (value: Value): number =>
  typeof value === 'number' ? value : typeof value === 'string' ? Buffer.byteLength(value) : value.length;
const varintSize = (value: number): number => Math.ceil((32 - Math.clz32(value | 1)) / 7);

/** @returns the position after it */
function writeVarint(bytes: Buffer, position: number, value: number): number {
  let [at, rest] = [position, value];
  for (; rest > 0x7f; rest >>>= 7) bytes[at++] = rest | 0x80;
  bytes[at] = rest;
  return at + 1;
}
