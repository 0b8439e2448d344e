import { printParseErrorCode, visit } from 'jsonc-parser';
import { FormatError } from '../errors/format-error.ts';
import { isJsonObject } from './json-fields.ts';
import { checkJsonLimits } from './json-limits.ts';
import { printable } from './printable.ts';
import { decodeText, positionIn } from './text.ts';

export interface DuplicateKey {
  /** From the top of the document to the key itself. */
  readonly path: readonly (string | number)[];
  /** Of the repetition: "line 2, column 7". */
  readonly position: string;
  /** True if it has the value of the member before it, so that every parser reads the same. */
  readonly isSameValue: boolean;
}

interface OpenObject {
  /** The text of each finished member, by its key. */
  readonly members: Map<string, string>;
  /** Finishes the member that is being read. */
  endMember?: (offset: number) => void;
}

/** Beyond this a document is refused even if the caller handles duplicates. */
const MAX_DUPLICATES = 1000;
/** Escapes of one string, or blanks in a row: jsonc-parser allocates for each until the token ends. */
const MAX_TOKEN_PARTS = 1_000_000;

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
export function readJson(
  input: Uint8Array | string,
  onDuplicate: (key: DuplicateKey) => void = refuseDuplicate,
): unknown {
  const text = typeof input === 'string' ? input : decodeText(input);
  const keys = checkJsonLimits(text);
  try {
    const value: unknown = JSON.parse(text);
    // A value with fewer keys than its text has lost a duplicate.
    if (keysIn(value) === keys) return value;
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
  }
  reportMistakes(text, onDuplicate);
  return JSON.parse(text);
}

function keysIn(value: unknown): number {
  if (typeof value !== 'object' || value === null) return 0;
  const members = Object.values(value);
  return members.reduce<number>((sum, one) => sum + keysIn(one), Array.isArray(value) ? 0 : members.length);
}

/** `JSON.parse` names no duplicate, and its errors quote the text, which may hold a secret. */
function reportMistakes(text: string, onDuplicate: (key: DuplicateKey) => void): void {
  checkTokens(text);
  const openObjects: OpenObject[] = [];
  let duplicates = 0;
  visit(
    text,
    {
      onObjectBegin: () => void openObjects.push({ members: new Map() }),
      onObjectEnd: (offset) => openObjects.pop()?.endMember?.(offset),
      onObjectProperty(key, offset, _length, line, column, parentPath) {
        const object = openObjects.at(-1);
        if (object === undefined) return;
        object.endMember?.(text.lastIndexOf(',', offset));
        const earlier = object.members.get(key);
        const path = earlier === undefined ? [] : [...parentPath(), key];
        object.endMember = (end) => {
          const member = text.slice(offset, end).trimEnd();
          object.members.set(key, member);
          if (earlier === undefined) return;
          const report = ++duplicates > MAX_DUPLICATES ? refuseDuplicate : onDuplicate;
          report({
            path,
            position: `line ${line + 1}, column ${column + 1}`,
            isSameValue: canonical(member) === canonical(earlier),
          });
        };
      },
      onError(code, offset) {
        const [at, reason] = explain(text, offset, printParseErrorCode(code));
        throw new FormatError(`is not valid JSON, ${positionIn(text, at)}: ${reason}`);
      },
    },
    { disallowComments: true },
  );
}

function checkTokens(text: string): void {
  let [parts, inString] = [0, false];
  for (let at = 0; at < text.length; at++) {
    const char = text[at];
    if (char === '"') [parts, inString] = [0, !inString];
    else if (!inString) parts = char === ' ' || char === '\t' ? parts + 1 : 0;
    else if (char === '\\') {
      parts++;
      at++;
    }
    if (parts > MAX_TOKEN_PARTS)
      throw new FormatError(
        `is malformed or has a duplicate key, which cannot be located among more than ${MAX_TOKEN_PARTS} ${inString ? 'escapes in a string' : 'blanks in a row'}`,
      );
  }
}

/** For `readJson`: refuses a key with two values, and only reports one that is repeated with the same value. */
export function reportRepeats(onProblem: (reason: string) => void): (key: DuplicateKey) => void {
  return (key) => (key.isSameValue ? onProblem(describeDuplicate(key)) : refuseDuplicate(key));
}

/** The text of a member, whatever its white space, escapes and order of keys. */
function canonical(member: string): string {
  return JSON.stringify(JSON.parse(`{${member}}`), (_key, value: unknown) =>
    isJsonObject(value) ? Object.fromEntries(Object.entries(value).toSorted(([a], [b]) => (a < b ? -1 : 1))) : value,
  );
}

function refuseDuplicate(key: DuplicateKey): never {
  throw new FormatError(describeDuplicate(key));
}

function describeDuplicate({ path, position }: DuplicateKey): string {
  return `has a duplicate key, ${position}: ${printable(path.join('.').slice(0, 300))} is there twice`;
}

function explain(text: string, offset: number, code: string): readonly [offset: number, reason: string] {
  const [before, found] = [text.slice(0, offset).trimEnd(), text.charAt(offset)];
  if (found === '') return [offset, before === '' ? 'it is empty' : 'it ends before its closing bracket'];
  if (/[\]}]/.test(found) && before.endsWith(',')) return [before.length - 1, 'trailing comma'];
  if (text.startsWith('<<<<<<<', offset)) return [offset, 'the marker of a merge conflict'];
  if (found === '<' && before === '') return [offset, 'it is a web page or XML'];
  if (found === '#') return [offset, 'JSON has no comments'];
  if (/[\p{Z}\p{Cf}]/u.test(found)) return [offset, 'a non-breaking space or another invisible character'];
  return [offset, REASONS[code] ?? 'unexpected text'];
}
