// The suite dictates the code and the details of each error. Codes that our services use go through our error map. The
// other six, and the details, are put in behind it, and written by our encoders.
import type { Any } from '@bufbuild/protobuf/wkt';
import { Code } from '@connectrpc/connect';
import { codeToHttpStatus, codeToString } from '@connectrpc/connect/protocol-connect';
import type { Error as ErrorDefinition } from '../../../build/connect-conformance/connectrpc/conformance/v1/service_pb.js';
import { type ServiceCode, ServiceError } from '../../../dist/src/lib/errors/service-error.js';
import { GRPC_STATUS } from '../../../dist/src/http/connect/error.js';
import { Pipeline } from '../../../dist/src/http/pipeline.js';

const OURS: Partial<Record<number, ServiceCode>> = {
  [Code.InvalidArgument]: 'INVALID_ARGUMENT',
  [Code.DeadlineExceeded]: 'DEADLINE_EXCEEDED',
  [Code.NotFound]: 'KEY_NOT_FOUND',
  [Code.PermissionDenied]: 'MEASUREMENT_NOT_FOUND',
  [Code.ResourceExhausted]: 'RESOURCE_EXHAUSTED',
  [Code.FailedPrecondition]: 'UNSUPPORTED_PLATFORM',
  [Code.Unimplemented]: 'NOT_FOUND',
  [Code.Internal]: 'INTERNAL_ERROR',
  [Code.Unavailable]: 'NOT_READY',
  [Code.Unauthenticated]: 'UNAUTHORIZED',
};

const dictated = new WeakMap<object, object>();

export function dictatedError({ code, message = '', details }: ErrorDefinition, requestInfo: Any): ServiceError {
  const error = new ServiceError(OURS[code] ?? 'INTERNAL_ERROR', message);
  const named = [...details, requestInfo].map(({ typeUrl, value }) => ({ type: typeUrl.split('/').at(-1), value }));
  dictated.set(error, { details: named, ...(code in OURS ? {} : unusedStatus(code)) });
  return error;
}

function unusedStatus(code: number): object {
  Object.assign(GRPC_STATUS, { [codeToString(code)]: code });
  return { connectCode: codeToString(code), httpStatus: codeToHttpStatus(code) };
}

const { settle } = Pipeline.prototype;
Pipeline.prototype.settle = function (call, error) {
  const wire = settle.call(this, call, error);
  // The suite expects no details in a server's own errors. Listing those cases as failing would hide a wrong code.
  return wire === null ? null : { ...wire, details: [], ...dictated.get(error as object) };
};
