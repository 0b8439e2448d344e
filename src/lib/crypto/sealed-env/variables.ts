import { JsonFields } from '../../encoding/json-fields.ts';
import { parseBoundedJson } from '../../encoding/json-limits.ts';
import { utf8 } from '../../encoding/utf8.ts';
import { FormatError } from '../../errors/format-error.ts';

// The plaintext of both formats, with the limits of notes/guest-agent.md section 14.

export type Variables = ReadonlyMap<string, string>;

const MAX_VARIABLES = 1024;
const MAX_VALUE_BYTES = 131_072;

export const isVariableName = (name: string): boolean => /^[A-Za-z_]\w{0,254}$/.test(name);

/** @throws FormatError */
export function encodeVariables(variables: Variables): Uint8Array {
  checkVariables(variables);
  return Buffer.from(JSON.stringify({ env: [...variables].map(([key, value]) => ({ key, value })) }));
}

/** The last value of a repeated name wins. @throws FormatError */
export function decodeVariables(plaintext: Uint8Array): Variables {
  const fields = new JsonFields(parse(plaintext), 'content', (detail) => new FormatError(`has invalid ${detail}`));
  const entries = fields.objects('env', MAX_VARIABLES);
  const variables = new Map(entries.map((entry) => [entry.string('key'), entry.string('value')]));
  checkVariables(variables);
  return variables;
}

function parse(plaintext: Uint8Array): unknown {
  try {
    return parseBoundedJson(utf8.decode(plaintext));
  } catch {
    // The parser's message would quote the plaintext.
    throw new FormatError('has content that is not JSON');
  }
}

function checkVariables(variables: Variables): void {
  if (variables.size > MAX_VARIABLES) throw new FormatError(`has more than ${MAX_VARIABLES} variables`);
  for (const [name, value] of variables) {
    if (!isVariableName(name)) throw new FormatError('has a name that is not 1 to 255 letters, digits or underscores');
    if (typeof value !== 'string' || value.includes('\0') || !value.isWellFormed())
      throw new FormatError(`has a value of ${name} that is not text, or contains NUL`);
    if (Buffer.byteLength(value) > MAX_VALUE_BYTES)
      throw new FormatError(`has a value of ${name} that is longer than ${MAX_VALUE_BYTES} bytes`);
  }
}
