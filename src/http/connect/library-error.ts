import { ConnectError } from '@connectrpc/connect';
import { ErrorDetailSchema } from '../../../gen/dstack/errors/v1/errors_pb.js';
import type { WireError } from '../error-map.js';
import { GRPC_STATUS } from './error.js';

/** The error for the gRPC, gRPC-Web and streaming Connect doors, with this project's error code in a detail. */
export function toConnectError(wire: WireError): ConnectError {
  return new ConnectError(wire.message, GRPC_STATUS[wire.connectCode], undefined, [
    { desc: ErrorDetailSchema, value: { code: wire.code } },
  ]);
}
