import { ConnectError } from '@connectrpc/connect';
import { errorDetails, GRPC_STATUS, type RpcError } from './error.js';

/** The error for the gRPC, gRPC-Web and streaming Connect doors, with this project's error code in a detail. */
export function toConnectError(wire: RpcError): ConnectError {
  const error = new ConnectError(wire.message, GRPC_STATUS[wire.connectCode]);
  error.details = [...errorDetails(wire)];
  return error;
}
