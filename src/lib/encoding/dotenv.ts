import { FormatError } from '../errors/format-error.ts';
import { decodeText, positionIn } from './text.ts';

const MAX_LENGTH = 1024 * 1024;
const ASSIGNMENT = /^\s*(?:export\s+)?([A-Za-z_]\w*)\s*=(\s*)/;
const BLANK_OR_COMMENT = /^\s*(#|$)/;
const ESCAPED_QUOTE = 'a backslash escapes a quote only in double quotes; use those for this value';
const ESCAPES: Readonly<Record<string, string>> = { n: '\n', r: '\r', t: '\t', '"': '"', '\\': '\\', $: '$' };

/** One assignment of a `.env` file. */
export interface DotenvEntry {
  readonly name: string;
  readonly value: string;
  /** What follows the `=`: to the closing quote, or to the end of the line. */
  readonly written: string;
}

/**
 * Reads a `.env` file (docs/reference/input-formats.md). Nothing is expanded. Unlike `util.parseEnv`, it
 * refuses a line that it cannot read and keeps a `#` inside a value: nobody can look at a secret once it is sealed.
 * @throws FormatError with a position, never with content
 */
export function parseDotenv(input: Uint8Array | string): Map<string, string> {
  return new Map(dotenvEntries(input).map(({ name, value }) => [name, value]));
}

/** The same in the order of the file, with repeated names. @throws FormatError */
export function dotenvEntries(input: Uint8Array | string): DotenvEntry[] {
  if (input.length > MAX_LENGTH) throw new FormatError('is larger than 1 MiB');
  const text = `${typeof input === 'string' ? input : decodeText(input)}\n`.replaceAll(/\r\n?/g, '\n');
  const restOfLine = (at: number): string => text.slice(at, text.indexOf('\n', at));
  const invalid = (at: number, reason: string): FormatError =>
    new FormatError(`is not a valid .env file, ${positionIn(text, at)}: ${reason}`);
  const entries: DotenvEntry[] = [];
  for (let at = 0; at < text.length; at = text.indexOf('\n', at) + 1) {
    const line = restOfLine(at);
    if (BLANK_OR_COMMENT.test(line)) continue;
    const [head = '', name, blanks = ''] = ASSIGNMENT.exec(line) ?? [];
    if (name === undefined) throw invalid(at, problemIn(line, entries.at(-1)));
    at += head.length;
    const quote = text.charAt(at);
    if (/[\u2018-\u201f]/.test(quote)) throw invalid(at, 'typographic quotes; use " or \'');
    if (!/["'`]/.test(quote)) {
      const written = blanks + restOfLine(at);
      entries.push({ name, value: written.replace(/\s#.*/s, '').trim(), written });
      continue;
    }
    const end = closingQuote(text, at);
    if (end === -1) throw invalid(at, 'the quote is not closed');
    if (!BLANK_OR_COMMENT.test(restOfLine(end + 1)))
      throw invalid(
        end + 1,
        text[end - 1] === '\\' && quote !== '"' ? ESCAPED_QUOTE : 'text follows the closing quote',
      );
    const inner = text.slice(at + 1, end);
    const value = quote === '"' ? inner.replaceAll(/\\(.)/g, (all, one: string) => ESCAPES[one] ?? all) : inner;
    entries.push({ name, value, written: blanks + text.slice(at, end + 1) });
    at = end;
  }
  return entries;
}

/** Says what kind of line it is without quoting it: it may be the second line of a secret. */
function problemIn(line: string, before: DotenvEntry | undefined): string {
  const start = line
    .trimStart()
    .replace(/^export\s+/, '')
    .slice(0, 300);
  if (before?.written.trimStart().startsWith('-----BEGIN')) return 'a value of several lines needs quotes';
  if (/^[^=]*\p{Cf}/u.test(start)) return 'the name has an invisible character';
  if (/^[\w.-]+\s*:(?!\/\/)/.test(start)) return 'write = between the name and the value, not a colon';
  if (/^(\/\/|;)/.test(start)) return 'a comment begins with #';
  if (start.startsWith('=')) return 'the name before = is missing';
  if (/^[^=]+=/.test(start))
    return 'a name may have only the letters A to Z, digits and underscores, and cannot begin with a digit';
  if (/^[A-Za-z_]\w*\s*(#|$)/.test(start)) return 'a name needs = and a value; nothing is taken from your shell';
  return 'expected NAME=value; a value of several lines needs quotes';
}

function closingQuote(text: string, start: number): number {
  for (let at = start + 1; at < text.length; at++) {
    if (text[at] === text[start]) return at;
    if (text[at] === '\\' && text[start] === '"') at++;
  }
  return -1;
}
