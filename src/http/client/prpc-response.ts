import { isJsonObject } from '../../lib/encoding/json-fields.ts';
import { parseBoundedJson } from '../../lib/encoding/json-limits.ts';

export interface PrpcResponse {
  /** null when the body is no JSON object. */
  readonly fields: Readonly<Record<string, unknown>> | null;
  /** Text and code of a refusal, as long as the server made them; null when it sent none. */
  readonly error: string | null;
  readonly code: string | null;
  /** Why the body is not JSON within the limits; missing when it is. */
  readonly parseError?: unknown;
}

/** Reads the body of a response to a prpc call in JSON mode (notes/prpc.md). Never throws: each caller has its own errors. */
export function readPrpcResponse(body: Uint8Array): PrpcResponse {
  try {
    const value = parseBoundedJson(Buffer.from(body).toString('utf8'));
    const fields = isJsonObject(value) ? value : null;
    return { fields, error: textOf(fields?.['error']), code: textOf(fields?.['code']) };
  } catch (parseError) {
    return { fields: null, error: null, code: null, parseError };
  }
}

const textOf = (value: unknown): string | null => (typeof value === 'string' ? value : null);
