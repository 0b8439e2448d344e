import type { DescMethodUnary, DescService } from '@bufbuild/protobuf';
import { decodePrpcJson } from '../../http/prpc/decode-json.js';
import type { AdminCall } from '../kms/admin-client.js';
import { sentJson } from '../kms/prpc-messages.js';

/** Calls a method by its name, with JSON both ways. */
export async function byName(
  service: DescService,
  call: AdminCall,
  name: string,
  message = {},
  timeoutMs?: number,
): Promise<Readonly<Record<string, unknown>>> {
  const method = service.methods.find((one) => one.name === name) as DescMethodUnary;
  return sentJson(await call(method, decodePrpcJson(method.input, JSON.stringify(message)), timeoutMs));
}
