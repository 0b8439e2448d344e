import { create, toBinary } from '@bufbuild/protobuf';
import { base64Encode, BinaryWriter, WireType } from '@bufbuild/protobuf/wire';
import { ErrorDetailSchema } from '../../../gen/dstack/errors/v1/errors_pb.js';
import type { ConnectCode, WireError } from '../error-map.js';

export const GRPC_STATUS: Readonly<Record<ConnectCode, number>> = {
  invalid_argument: 3,
  deadline_exceeded: 4,
  not_found: 5,
  permission_denied: 7,
  resource_exhausted: 8,
  failed_precondition: 9,
  unimplemented: 12,
  internal: 13,
  unavailable: 14,
  unauthenticated: 16,
};

/** The body of a failed unary Connect call (https://connectrpc.com/docs/protocol#error-end-stream), UTF-8. */
export function connectErrorBody(wire: WireError): Buffer {
  const value = base64Encode(detailOf(wire), 'std_raw');
  const details = [{ type: ErrorDetailSchema.typeName, value, debug: { code: wire.code } }];
  return Buffer.from(JSON.stringify({ code: wire.connectCode, message: wire.message, details }));
}

/** The trailers of a failed gRPC call. The details are a `google.rpc.Status` with one `Any`. */
export function grpcErrorStatus(wire: WireError): Record<string, string> {
  const code = GRPC_STATUS[wire.connectCode];
  const status = new BinaryWriter();
  status.tag(1, WireType.Varint).int32(code);
  status.tag(2, WireType.LengthDelimited).string(wire.message);
  status.tag(3, WireType.LengthDelimited).fork();
  status.tag(1, WireType.LengthDelimited).string(`type.googleapis.com/${ErrorDetailSchema.typeName}`);
  status.tag(2, WireType.LengthDelimited).bytes(detailOf(wire));
  return {
    'grpc-status': String(code),
    'grpc-message': encodeURIComponent(wire.message),
    'grpc-status-details-bin': base64Encode(status.join().finish(), 'std_raw'),
  };
}

function detailOf({ code }: WireError): Uint8Array {
  return toBinary(ErrorDetailSchema, create(ErrorDetailSchema, { code }));
}
