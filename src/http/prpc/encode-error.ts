import { create, toBinary } from '@bufbuild/protobuf';
import { PrpcErrorSchema } from '../../../gen/dstack/errors/v1/errors_pb.ts';
import type { ServiceCode } from '../../lib/errors/service-error.ts';
import { asciiJsonString } from './encode-json.ts';

/**
 * The body of a failed call in JSON mode: the members of `PrpcError` that are given, indented by two spaces
 * (notes/prpc.md section 8, spec/api.md section 2.1). Pure ASCII.
 */
export function encodePrpcErrorJson(
  error: string,
  code: ServiceCode | null,
  hint?: string,
  kmsCode?: string,
  reason?: string,
): string {
  const members = Object.entries({ error, code, hint, kms_code: kmsCode, reason }).flatMap(([name, text]) =>
    typeof text === 'string' ? `"${name}": ${asciiJsonString(text)}` : [],
  );
  return `{\n  ${members.join(',\n  ')}\n}`;
}

/** The body of a failed call in protobuf mode. */
export function encodePrpcErrorBinary(
  error: string,
  code: ServiceCode | null,
  hint = '',
  kmsCode = '',
  reason = '',
): Uint8Array {
  return toBinary(PrpcErrorSchema, create(PrpcErrorSchema, { error, code: code ?? '', hint, kmsCode, reason }));
}
