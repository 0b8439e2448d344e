import { parse, TomlError } from 'smol-toml';
import { FormatError } from '../errors/format-error.ts';

const MAX_DEPTH = 128;
/** The parser limits the depth of brackets only. Each dot of a key opens a table too. */
const MAX_DOTS = 100_000;

/** @throws FormatError with line, column and reason */
export function readToml(text: string): unknown {
  if (text.split('.', MAX_DOTS + 2).length > MAX_DOTS + 1) throw new FormatError(`has more than ${MAX_DOTS} dots`);
  try {
    const value = parse(text, { maxDepth: MAX_DEPTH });
    if (isDeeper(value, MAX_DEPTH)) throw new FormatError(`is nested deeper than ${MAX_DEPTH} levels`);
    return value;
  } catch (error) {
    if (!(error instanceof TomlError)) throw error;
    throw new FormatError(`is not valid TOML, line ${error.line}, column ${error.column}: ${reasonOf(error, text)}`);
  }
}

function isDeeper(value: unknown, levels: number): boolean {
  return (
    typeof value === 'object' &&
    value !== null &&
    (levels === 0 || Object.values(value).some((each) => isDeeper(each, levels - 1)))
  );
}

/** Only the first line of the parser's message: the others quote the file, which may hold a token. */
function reasonOf(error: TomlError, text: string): string {
  const reason = error.message.replace(/^Invalid TOML document: |\n[^]*/g, '');
  const line = text.split('\n', error.line).at(-1) ?? '';
  const name = /^\s*(\[[\w. -]{1,200}\]|[\w.-]{1,200}(?=\s*=\s*[^{\s]))/.exec(line)?.[1];
  if (reason.includes('redefine') && name !== undefined) return `${name} is there twice`;
  if (/^[^#]*[\u00a0\p{Cf}]/u.test(line))
    return `${reason}; the line has a non-breaking space or another invisible character`;
  return /\r./.test(line) ? `${reason}; lines must end with LF or CRLF, not CR alone` : reason;
}
