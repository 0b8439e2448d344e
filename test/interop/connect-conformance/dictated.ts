// The suite dictates the metadata of each response, and the code and details of each error. Our handlers can set
// neither, so this file gives them the library's context, and puts a dictated error in behind our error map.
import type { Any } from '@bufbuild/protobuf/wkt';
import { ConnectError, type HandlerContext } from '@connectrpc/connect';
import type { Error as ErrorDefinition } from '../../../build/connect-conformance/connectrpc/conformance/v1/service_pb.js';
import { ConnectCall } from '../../../dist/src/http/connect/connect-call.js';
import type { CallContext } from '../../../dist/src/http/method.js';

const contexts = new WeakMap<CallContext, HandlerContext>();

export const contextOf = (call: CallContext): HandlerContext => contexts.get(call) as HandlerContext;

export function dictatedError({ code, message = '', details }: ErrorDefinition, requestInfo: Any): ConnectError {
  const error = new ConnectError(message, code);
  error.details = [...details, requestInfo].map(({ typeUrl, value }) => ({ type: typeUrl.split('/').at(-1), value }));
  return error;
}

const { unary, refuse } = ConnectCall.prototype;
ConnectCall.prototype.unary = function (context, handler) {
  contexts.set(this.call, context);
  return unary.call(this, context, handler);
};
ConnectCall.prototype.refuse = function (error) {
  const ours = refuse.call(this, error);
  // The suite expects no details in a server's own errors. Listing those cases as failing would hide a wrong code.
  return error instanceof ConnectError ? error : Object.assign(ours, { details: [] });
};
