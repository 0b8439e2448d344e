import { readJson } from '../../lib/encoding/json.js';
import { FormatError } from '../../lib/errors/format-error.js';

/** Bytes. The longest form is a JSON answer with the largest attestation in hex, its event log and configuration. */
export const MAX_EVIDENCE_BYTES = 8 * 1024 * 1024;
/** Characters. No shorter string has more escapes than `readJson` takes. */
const LONG_STRING = 1_000_000;
const [QUOTE, BACKSLASH] = [0x22, 0x5c];

/**
 * `readJson` for an answer that may carry a compose file. Its strings can be of any length, because only `JSON.parse`
 * reads the long ones, which takes no more memory than their text.
 * @throws FormatError
 */
export function readAnswerJson(text: string): unknown {
  const rest = withoutLongStrings(text);
  if (rest.length > MAX_EVIDENCE_BYTES)
    throw new FormatError(`has more than ${MAX_EVIDENCE_BYTES} bytes beside its compose file`);
  const value = readJson(rest);
  if (rest.length === text.length) return value;
  try {
    return JSON.parse(text);
  } catch {
    throw new FormatError('is not valid JSON: a long string has an invalid escape or a control character');
  }
}

function withoutLongStrings(text: string): string {
  let [rest, from, opened] = ['', 0, -1];
  for (let at = 0; at < text.length; at++) {
    const char = text.charCodeAt(at);
    if (char === BACKSLASH) at++;
    else if (char === QUOTE && opened === -1) opened = at;
    else if (char === QUOTE) {
      if (at - opened > LONG_STRING) [rest, from] = [rest + text.slice(from, opened + 1), at];
      opened = -1;
    }
  }
  return rest + text.slice(from);
}
