import { MAX_AGENT_RESPONSE_BYTES } from '../../lib/encoding/compose-limits.ts';
import { readJson } from '../../lib/encoding/json.ts';
import { unwrapResponse } from '../../lib/encoding/saved-response.ts';
import { orNull } from '../../lib/errors/base.ts';
import { FormatError, readOrThrow } from '../../lib/errors/format-error.ts';
import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';
import { evidenceKind } from './evidence.ts';

/** Bytes. The longest form is a JSON answer with the largest attestation in hex, its event log and configuration. */
export const MAX_EVIDENCE_BYTES = 8 * 1024 * 1024;
/** Bytes. Only an answer with a compose file may be longer than `MAX_EVIDENCE_BYTES`. */
export const MAX_INPUT_BYTES = MAX_AGENT_RESPONSE_BYTES;
/** Longest text of a server's error that is repeated. */
export const MAX_ERROR_TEXT = 500;
export const STARTS_AS_JSON = /^\s*[{["]/;
export const NO_KNOWN_FORM =
  'it is neither a quote, an SEV-SNP report, an NSM document, a versioned attestation, a certificate nor an answer with one of these';

export type Unwrapped =
  | { readonly form: 'binary'; readonly bytes: Uint8Array }
  | { readonly form: 'text'; readonly text: string }
  | { readonly form: 'json'; readonly value: unknown };

/**
 * The content of a file of evidence, without what saving it added. Every reader of evidence starts here, so that they all
 * see the same content.
 * @throws VerifyInputError INPUT_UNREADABLE
 */
export function unwrap(input: Uint8Array): Unwrapped {
  if (input.length > MAX_INPUT_BYTES) throw noEvidence(`it has ${input.length} bytes, at most ${MAX_INPUT_BYTES}`);
  const isLong = input.length > MAX_EVIDENCE_BYTES;
  if (!isLong && isBinaryForm(input)) return { form: 'binary', bytes: input };
  const { status, body, text } = unwrapResponse(input);
  if (isLong && (text instanceof FormatError || !text.startsWith('{')))
    throw noEvidence(`it has ${input.length} bytes and is no JSON answer, at most ${MAX_EVIDENCE_BYTES}`);
  if (status !== null && status >= 300) {
    const said = text instanceof FormatError || text === '' ? '' : `: ${text.slice(0, MAX_ERROR_TEXT)}`;
    throw noEvidence(`it is an HTTP response with status ${status}${said}`);
  }
  if (isBinaryForm(body)) return { form: 'binary', bytes: body };
  if (text instanceof FormatError) throw noEvidence(`${NO_KNOWN_FORM}; if it is text, it ${text.message}`);
  if (text === '') throw noEvidence('there is nothing in it');
  if (!STARTS_AS_JSON.test(text)) return { form: 'text', text };
  const value = readOrThrow(
    () => readJson(text),
    (reason) => noEvidence(`it begins like JSON but ${reason}`),
  );
  return { form: 'json', value };
}

/** The JSON in the input; null for other forms, and for unreadable input, which `readEvidence` reports. */
export function jsonIn(input: Uint8Array): unknown {
  const content = orNull(VerifyInputError, () => unwrap(input));
  return content?.form === 'json' ? content.value : null;
}

/** Evidence, or a DER SEQUENCE with a length of two octets or more: no text begins like either. */
export function isBinaryForm(bytes: Uint8Array): boolean {
  const [tag, length = 0] = bytes;
  return evidenceKind(bytes) !== null || (tag === 0x30 && length > 0x80 && length <= 0x84);
}

export function noEvidence(what: string): VerifyInputError {
  return new VerifyInputError('INPUT_UNREADABLE', `no evidence to read: ${what}`);
}
