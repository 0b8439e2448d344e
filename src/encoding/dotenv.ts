import { FormatError } from '../errors/format-error.js';
import { decodeText, positionIn } from './text.js';

const MAX_LENGTH = 1024 * 1024;
const ASSIGNMENT = /^\s*(?:export\s+)?([A-Za-z_]\w*)\s*=(\s*)/;
const BLANK_OR_COMMENT = /^\s*(#|$)/;
const ESCAPES: Readonly<Record<string, string>> = { n: '\n', r: '\r', t: '\t', '"': '"', '\\': '\\', $: '$' };

/**
 * Reads a `.env` file (docs/reference/input-formats.md). Nothing is expanded. Unlike `util.parseEnv`, it
 * refuses a line that it cannot read and keeps a `#` inside a value: nobody can look at a secret once it is sealed.
 * @throws FormatError with a position, never with content
 */
export function parseDotenv(input: Uint8Array | string): Map<string, string> {
  if (input.length > MAX_LENGTH) throw new FormatError('is larger than 1 MiB');
  const text = `${typeof input === 'string' ? input : decodeText(input)}\n`.replaceAll(/\r\n?/g, '\n');
  const restOfLine = (at: number): string => text.slice(at, text.indexOf('\n', at));
  const invalid = (at: number, reason: string): FormatError =>
    new FormatError(`is not a valid .env file, ${positionIn(text, at)}: ${reason}`);
  const variables = new Map<string, string>();
  for (let at = 0; at < text.length; at = text.indexOf('\n', at) + 1) {
    const line = restOfLine(at);
    if (BLANK_OR_COMMENT.test(line)) continue;
    const [head = '', name, blanks = ''] = ASSIGNMENT.exec(line) ?? [];
    if (name === undefined) throw invalid(at, 'expected NAME=value; a value of several lines needs quotes');
    at += head.length;
    const quote = text.charAt(at);
    if (/[\u2018-\u201f]/.test(quote)) throw invalid(at, 'typographic quotes; use " or \'');
    if (!/["'`]/.test(quote)) {
      variables.set(name, (blanks + restOfLine(at)).replace(/\s#.*/s, '').trim());
      continue;
    }
    const end = closingQuote(text, at);
    if (end === -1) throw invalid(at, 'the quote is not closed');
    if (!BLANK_OR_COMMENT.test(restOfLine(end + 1))) throw invalid(end + 1, 'text follows the closing quote');
    const value = text.slice(at + 1, end);
    variables.set(name, quote === '"' ? value.replaceAll(/\\(.)/g, (all, one: string) => ESCAPES[one] ?? all) : value);
    at = end;
  }
  return variables;
}

function closingQuote(text: string, start: number): number {
  for (let at = start + 1; at < text.length; at++) {
    if (text[at] === text[start]) return at;
    if (text[at] === '\\' && text[start] === '"') at++;
  }
  return -1;
}
