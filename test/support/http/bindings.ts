// Single methods for the tests of listeners, with the given rules in place of their proto's.
import {
  create,
  type DescMethodServerStreaming,
  type DescMethodUnary,
  type MessageInitShape,
} from '@bufbuild/protobuf';
import type { MethodImpl } from '@connectrpc/connect';
import { MethodRulesSchema } from '../../../gen/dstack/options/v1/options_pb.ts';
import type { MethodBinding, StreamBinding } from '../../../src/http/method.ts';

export function bindMethod<Method extends DescMethodUnary>(
  method: Method,
  handler: MethodImpl<Method>,
  stated: MessageInitShape<typeof MethodRulesSchema> = {},
): MethodBinding {
  return { method, handler: handler as MethodBinding['handler'], rules: create(MethodRulesSchema, stated) };
}

export function bindStream<Method extends DescMethodServerStreaming>(
  method: Method,
  handler: MethodImpl<Method>,
): StreamBinding {
  return { method, handler: handler as StreamBinding['handler'] };
}
