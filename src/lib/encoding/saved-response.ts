import { FormatError, tryRead } from '../errors/format-error.ts';
import { latin1 } from './bytes.ts';
import { decodeText } from './text.ts';

/** Input that may be an HTTP response as `curl -i` saves it, or only its body. */
export interface SavedResponse {
  /** Status of the last HTTP head; null if there was none. */
  readonly status: number | null;
  /** For readers of binary formats: the bytes after the heads. */
  readonly body: Uint8Array;
  /** The body as text without surrounding white space, or why it is not text. */
  readonly text: string | FormatError;
}

const MAX_HEAD_BYTES = 256 * 1024;
/** JSON has no head, so it is decoded only once. */
const OPEN_BRACE = 0x7b;
const STATUS_LINE = /^\s*HTTP\/\d(?:\.\d)? (\d{3})\b/;

/** Removes what saving added: a byte order mark, white space, and the heads of proxies, redirects and the server. */
export function unwrapResponse(input: Uint8Array): SavedResponse {
  // One character for each byte, since the body may be binary.
  const raw = headsOf(input[0] === OPEN_BRACE ? '' : latin1(input.subarray(0, MAX_HEAD_BYTES)));
  const body = input.subarray(raw.length);
  const text = tryRead(() => decodeText(body));
  if (text instanceof FormatError) return { status: raw.status, body, text };
  // Heads that follow a byte order mark show only in the text.
  const decoded = headsOf(text.slice(0, MAX_HEAD_BYTES));
  const rest = text.slice(decoded.length);
  return {
    status: decoded.status ?? raw.status,
    body: decoded.length === 0 ? body : new TextEncoder().encode(rest),
    text: rest.trim(),
  };
}

function headsOf(text: string): { readonly status: number | null; readonly length: number } {
  let status: number | null = null;
  for (let length = 0; ;) {
    const line = STATUS_LINE.exec(text.slice(length));
    const end = line === null ? null : /\n\r{0,2}\n/.exec(text.slice(length + line[0].length));
    if (line === null || end === null) return { status, length };
    status = Number(line[1]);
    length += line[0].length + end.index + end[0].length;
  }
}
