import type { DescMessage, MessageShape } from '@bufbuild/protobuf';
import { create } from '@bufbuild/protobuf';
import { decodeProtobuf } from '../protobuf-request.js';
import type { UnreadData } from '../unread-data.js';

/**
 * Decodes the body of a prpc POST in protobuf mode (spec/prpc.md section 7): raw proto3 bytes, zero bytes
 * for the default message, unknown fields dropped; a message of type google.protobuf.Empty takes any body.
 * Throws ServiceError INVALID_ARGUMENT.
 */
export function decodePrpcBinary<D extends DescMessage>(
  desc: D,
  body: Uint8Array,
  unread?: UnreadData,
): MessageShape<D> {
  if (body.length === 0 || desc.typeName === 'google.protobuf.Empty') return create(desc);
  return decodeProtobuf(desc, body, unread);
}
