import { isUtf8 } from 'node:buffer';
import { type DescField, type DescMessage, fromBinary, type MessageShape, ScalarType } from '@bufbuild/protobuf';
import { BinaryReader, WireType } from '@bufbuild/protobuf/wire';
import { invalidArgument, ServiceError } from '../lib/errors/service-error.ts';
import { checkExactBinary } from './exact-request.ts';
import type { UnreadData } from './unread-data.ts';

/**
 * Decodes a binary request of prpc. Nesting is bounded at 100 by the library, the size by the caller. `bytes`
 * fields are views into `body`.
 * @throws ServiceError INVALID_ARGUMENT
 */
export function decodeProtobuf<D extends DescMessage>(desc: D, body: Uint8Array, unread?: UnreadData): MessageShape<D> {
  const message = decoding(() => fromBinary(desc, body, { readUnknownFields: false }));
  const unknown = checkProtobuf(desc, body, unread);
  unread?.checkNames(message, unknown);
  return message;
}

/**
 * Checks the tags of a binary request of any protocol. Returns the fields that `UnreadData.checkNames` must see.
 * @throws ServiceError INVALID_ARGUMENT
 */
export function checkProtobuf(desc: DescMessage, body: Uint8Array, unread?: UnreadData): ReadonlyMap<string, null> {
  const unknown = decoding(() => checkTags(desc, body));
  if (unread?.exact === true) decoding(() => checkExactBinary(desc, body));
  return new Map(unknown.slice(0, 1).map((number) => [String(number), null]));
}

/** @throws ServiceError INVALID_ARGUMENT for every error of `read` */
export function decoding<T>(read: () => T): T {
  try {
    return read();
  } catch (error) {
    if (error instanceof ServiceError) throw error;
    const reason = error instanceof Error ? error.message : String(error);
    throw invalidArgument(`failed to decode Protobuf message: ${reason}`);
  }
}

/**
 * The library ignores the wire type of a known field, so the number 0 from a client with another schema would be the
 * empty name. Connect would report malformed text as an internal error. Returns the numbers of the unknown fields
 * that are not empty.
 */
function checkTags(desc: DescMessage, body: Uint8Array): number[] {
  const unknown: number[] = [];
  for (const reader = new BinaryReader(body); reader.pos < reader.len;) {
    const [number, type] = reader.tag();
    const field = desc.fields.find((candidate) => candidate.number === number);
    if (field === undefined) {
      const value = type === WireType.LengthDelimited ? reader.bytes() : reader.skip(type, number);
      if (value.length > 0) unknown.push(number);
      continue;
    }
    if (type !== wireTypeOf(field) && !(field.fieldKind === 'list' && type === WireType.LengthDelimited))
      throw new TypeError(`invalid wire type ${type} for ${field.name}`);
    if (field.scalar !== ScalarType.STRING || field.fieldKind === 'map') reader.skip(type, number);
    else if (!isUtf8(reader.bytes())) throw new TypeError(`${field.name} is not UTF-8`);
  }
  return unknown;
}

function wireTypeOf(field: DescField): WireType {
  if (field.fieldKind === 'map' || field.message !== undefined) return WireType.LengthDelimited;
  switch (field.scalar) {
    case ScalarType.STRING:
    case ScalarType.BYTES:
      return WireType.LengthDelimited;
    case ScalarType.FLOAT:
    case ScalarType.FIXED32:
    case ScalarType.SFIXED32:
      return WireType.Bit32;
    case ScalarType.DOUBLE:
    case ScalarType.FIXED64:
    case ScalarType.SFIXED64:
      return WireType.Bit64;
    default:
      return WireType.Varint;
  }
}
