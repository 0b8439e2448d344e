// A method of a proto service, with its implementation and the rules that the proto states.
import { type DescMethod, type DescMethodServerStreaming, type DescMethodUnary, getOption } from '@bufbuild/protobuf';
import type { MethodImpl } from '@connectrpc/connect';
import { type MethodRules, rules } from '../../gen/dstack/options/v1/options_pb.ts';

export interface MethodBinding {
  readonly method: DescMethodUnary;
  readonly handler: MethodImpl<DescMethodUnary>;
  readonly rules: MethodRules;
}

/** Its handler may yield for as long as it likes, and must end soon after the context's signal is aborted. */
export interface StreamBinding {
  readonly method: DescMethodServerStreaming;
  readonly handler: MethodImpl<DescMethodServerStreaming>;
}

/** The option `rules` of a method. A method without it gets the defaults, which have no access rule. */
export const rulesOf = (method: DescMethod): MethodRules => getOption(method, rules);

/** Name of a method in access tables, audit records and metrics: `dstack.kms.v1.KMS/GetAppKey`. */
export function procedureName(method: DescMethod): string {
  return `${method.parent.typeName}/${method.name}`;
}
