import { printParseErrorCode, visit } from 'jsonc-parser';
import { FormatError } from '../errors/format-error.js';
import { checkJsonLimits } from './json-limits.js';
import { printable } from './printable.js';
import { decodeText, positionIn } from './text.js';

export interface DuplicateKey {
  /** From the top of the document to the key itself. */
  readonly path: readonly (string | number)[];
  /** Of the repetition: "line 2, column 7". */
  readonly position: string;
}

/** Beyond this a document is refused even if the caller handles duplicates. */
const MAX_DUPLICATES = 1000;

const REASONS: Readonly<Record<string, string>> = {
  InvalidSymbol: 'unexpected characters; keys and text need double quotes',
  InvalidNumberFormat: 'invalid number',
  PropertyNameExpected: 'expected a key in double quotes',
  ValueExpected: 'expected a value',
  ColonExpected: 'expected a colon',
  CommaExpected: 'expected a comma or a closing bracket',
  EndOfFileExpected: 'more text follows the end of the document',
  InvalidCommentToken: 'JSON has no comments',
  UnexpectedEndOfString: 'the string has no closing quote on this line',
  UnexpectedEndOfNumber: 'invalid number',
  InvalidUnicode: 'invalid \\u escape; write a backslash as \\\\',
  InvalidEscapeCharacter: 'invalid escape; write a backslash as \\\\',
  InvalidCharacter: 'the string has a tab or another control character',
};

/**
 * Reads strict JSON that people edit or save. Bytes go through `decodeText`; a string is taken as it is.
 * @param onDuplicate is told of each repeated key, whose last value is then kept. Without it, that is an error.
 * @throws FormatError with line, column and reason
 */
export function readJson(input: Uint8Array | string, onDuplicate?: (key: DuplicateKey) => void): unknown {
  const text = typeof input === 'string' ? input : decodeText(input);
  checkJsonLimits(text);
  const openObjects: Set<string>[] = [];
  let duplicates = 0;
  visit(
    text,
    {
      onObjectBegin: () => void openObjects.push(new Set()),
      onObjectEnd: () => void openObjects.pop(),
      onObjectProperty(key, _offset, _length, line, column, parentPath) {
        const keys = openObjects.at(-1);
        if (keys?.has(key)) {
          const [path, position] = [[...parentPath(), key], `line ${line + 1}, column ${column + 1}`];
          if (onDuplicate === undefined || ++duplicates > MAX_DUPLICATES)
            throw new FormatError(
              `has a duplicate key, ${position}: ${printable(path.join('.').slice(0, 300))} is there twice`,
            );
          onDuplicate({ path, position });
        }
        keys?.add(key);
      },
      onError(code, offset) {
        const [at, reason] = explain(text, offset, printParseErrorCode(code));
        throw new FormatError(`is not valid JSON, ${positionIn(text, at)}: ${reason}`);
      },
    },
    { disallowComments: true },
  );
  // Unlike the library's own builder, this keeps `__proto__` an ordinary key.
  return JSON.parse(text);
}

function explain(text: string, offset: number, code: string): readonly [offset: number, reason: string] {
  const [before, found] = [text.slice(0, offset).trimEnd(), text.charAt(offset)];
  if (found === '') return [offset, before === '' ? 'it is empty' : 'it ends before its closing bracket'];
  if (/[\]}]/.test(found) && before.endsWith(',')) return [before.length - 1, 'trailing comma'];
  if (found === '\ufeff') return [offset, 'byte order mark'];
  if (found === '<' && before === '') return [offset, 'it is a web page or XML'];
  if (found === '#') return [offset, 'JSON has no comments'];
  if (/[\u2018-\u201f]/.test(found)) return [offset, 'typographic quotes; use "'];
  if (/[\p{Z}\p{Cf}]/u.test(found)) return [offset, 'a non-breaking space or another invisible character'];
  return [offset, REASONS[code] ?? 'unexpected text'];
}
