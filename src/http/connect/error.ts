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

/** An encoded message, with the name of its type. */
interface Detail {
  readonly type: string;
  readonly value: Uint8Array;
  /** The message in JSON. */
  readonly debug?: Readonly<Record<string, string>>;
}

export interface RpcError extends WireError {
  /** Default: one `ErrorDetail` with the code. */
  readonly details?: readonly Detail[];
}

/** The body of a failed unary Connect call (https://connectrpc.com/docs/protocol#error-end-stream), UTF-8. */
export function connectErrorBody(wire: RpcError): Buffer {
  const details = errorDetails(wire).map(({ type, value, debug }) => ({
    type,
    value: base64Encode(value, 'std_raw'),
    debug,
  }));
  return Buffer.from(JSON.stringify({ code: wire.connectCode, message: wire.message, details }));
}

/** The trailers of a failed gRPC call. The details are a `google.rpc.Status`. */
export function grpcErrorStatus(wire: RpcError): Record<string, string> {
  const code = GRPC_STATUS[wire.connectCode];
  const status = new BinaryWriter();
  status.tag(1, WireType.Varint).int32(code);
  status.tag(2, WireType.LengthDelimited).string(wire.message);
  for (const { type, value } of errorDetails(wire)) {
    status.tag(3, WireType.LengthDelimited).fork();
    status.tag(1, WireType.LengthDelimited).string(`type.googleapis.com/${type}`);
    status.tag(2, WireType.LengthDelimited).bytes(value).join();
  }
  return {
    'grpc-status': String(code),
    'grpc-message': grpcMessage(wire.message),
    'grpc-status-details-bin': base64Encode(status.finish(), 'std_raw'),
  };
}

/**
 * Escapes only what gRPC demands, and spaces at the ends, which no header may have. grpc-js decodes no `%3A`.
 * @param text without half a surrogate pair
 */
export function grpcMessage(text: string): string {
  return text.replace(/[^ -$&-~]+|^ | $/g, encodeURIComponent);
}

export function errorDetails({ code, kmsCode, details }: RpcError): readonly Detail[] {
  if (details !== undefined) return details;
  const debug = kmsCode === undefined ? { code } : { code, kmsCode };
  return [
    { type: ErrorDetailSchema.typeName, value: toBinary(ErrorDetailSchema, create(ErrorDetailSchema, debug)), debug },
  ];
}
