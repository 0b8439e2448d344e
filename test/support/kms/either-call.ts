import { create, type DescMethodUnary } from '@bufbuild/protobuf';
import { Admin } from '../../../gen/dstack/kms/v1/admin_pb.ts';
import { type AdminCall, type AdminPlace, createAdminCall } from '../../../src/cli/shared/admin/admin-client.ts';
import { decodeResponse, encodeRequest, sentJson } from '../../../src/cli/shared/admin/prpc-messages.ts';
import { decodePrpcJson } from '../../../src/http/prpc/decode-json.ts';
import { encodePrpcJson } from '../../../src/http/prpc/encode-json.ts';

/** A call of Admin as it is on the wire: a method's name, and JSON both ways. */
export type JsonCall = (
  method: string,
  message?: object,
  timeoutMs?: number,
) => Promise<Readonly<Record<string, unknown>>>;

/** Takes a method of gen/ as the commands do, or a name. Each call stands alone, so the KMS may restart in between. */
export function eitherCall(place: AdminPlace): AdminCall & JsonCall {
  const call = async (
    method: DescMethodUnary | string,
    message?: Record<string, unknown>,
    timeoutMs?: number,
  ): Promise<unknown> => {
    if (typeof method !== 'string') return createAdminCall(place)(method, message, timeoutMs);
    const known = Admin.methods.find(({ name }) => name === method) ?? { ...Admin.method.reload, name: method };
    const request = message ? decodePrpcJson(known.input, JSON.stringify(message)) : create(known.input);
    const response = await createAdminCall(place)(known as DescMethodUnary, request, timeoutMs);
    // A page of a log has come in protobuf.
    const isPage = method === 'ReadAuditLog' && Boolean(message?.['file']);
    return isPage ? JSON.parse(encodePrpcJson(known.output, response)) : sentJson(response);
  };
  return call as AdminCall & JsonCall;
}

/** For the commands, a KMS that answers as `call` does. */
export function typedCall(call: JsonCall): AdminCall {
  return async (method, request, timeoutMs) =>
    decodeResponse(method, await call(method.name, encodeRequest(method, request), timeoutMs));
}
