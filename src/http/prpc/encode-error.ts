import { BinaryWriter } from '@bufbuild/protobuf/wire';
import type { ServiceCode } from '../../lib/errors/service-error.js';
import { asciiJsonString } from './encode-json.js';

const TAG_MESSAGE = (1 << 3) | 2;
const TAG_CODE = (2 << 3) | 2;
const TAG_HINT = (3 << 3) | 2;

/**
 * The body of a failed call in JSON mode: `error` first, then our `code` and `hint`, indented by two spaces
 * (spec/prpc.md section 8, spec/api.md section 2.1). Pure ASCII. `code` null leaves that key out.
 */
export function encodePrpcErrorJson(text: string, code: ServiceCode | null, hint?: string): string {
  const members = [`"error": ${asciiJsonString(text)}`];
  if (code !== null) members.push(`"code": ${asciiJsonString(code)}`);
  if (hint !== undefined) members.push(`"hint": ${asciiJsonString(hint)}`);
  return `{\n  ${members.join(',\n  ')}\n}`;
}

/** The body of a failed call in protobuf mode: text in field 1, and our code and hint, if any, in fields 2 and 3. */
export function encodePrpcErrorBinary(text: string, code: ServiceCode | null, hint?: string): Uint8Array {
  const writer = new BinaryWriter().uint32(TAG_MESSAGE).string(text);
  if (code !== null) writer.uint32(TAG_CODE).string(code);
  if (hint !== undefined) writer.uint32(TAG_HINT).string(hint);
  return writer.finish();
}
