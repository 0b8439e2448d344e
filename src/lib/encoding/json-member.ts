import { closingQuote } from './json-string.ts';

/** The place of a member in the text of an object. */
export interface JsonMember {
  readonly name: string;
  /** The offset of the quote that opens its name. */
  readonly start: number;
  readonly valueStart: number;
  /** The offset after its value. */
  readonly end: number;
}

const BLANKS = /[ \t\r\n]*/y;
const LITERAL = /[^ \t\r\n,}]*/y;
const UP_TO_QUOTE_OR_BRACKET = /[^"[\]{}]*/y;

/**
 * Finds the members of an object, without building their values.
 * @param json valid JSON text (the caller has parsed it)
 * @param from the offset of a value, or of the white space before it
 * @returns none when that value is not an object
 */
export function jsonMembers(json: string, from = 0): JsonMember[] {
  const members: JsonMember[] = [];
  const opening = after(BLANKS, json, from);
  if (json[opening] !== '{') return members;
  for (let start = after(BLANKS, json, opening + 1); json[start] === '"';) {
    const nameEnd = stringEnd(json, start);
    const valueStart = after(BLANKS, json, after(BLANKS, json, nameEnd) + 1);
    const end = valueEnd(json, valueStart);
    const written = json.slice(start + 1, nameEnd - 1);
    const name = written.includes('\\') ? (JSON.parse(`"${written}"`) as string) : written;
    members.push({ name, start, valueStart, end });
    const separator = after(BLANKS, json, end);
    if (json[separator] !== ',') break;
    start = after(BLANKS, json, separator + 1);
  }
  return members;
}

/**
 * The text of member `key` of the object `json`, without insignificant white space but otherwise unchanged: no number,
 * escape or key order is rewritten, so that its signature stays valid (trap T16).
 * @param json valid JSON text (the caller has parsed it)
 * @returns null when `json` is not an object, or has no such member or more than one
 */
export function jsonMemberText(json: string, key: string): string | null {
  const [member, ...others] = jsonMembers(json).filter(({ name }) => name === key);
  if (member === undefined || others.length > 0) return null;
  return withoutWhitespace(json.slice(member.valueStart, member.end));
}

function withoutWhitespace(json: string): string {
  let compact = '';
  for (let at = 0; at < json.length;) {
    const character = json.charAt(at);
    const end = character === '"' ? stringEnd(json, at) : at + 1;
    if (!' \t\r\n'.includes(character)) compact += json.slice(at, end);
    at = end;
  }
  return compact;
}

/** The offset after the characters that a sticky pattern matches from `start` on. */
function after(pattern: RegExp, text: string, start: number): number {
  pattern.lastIndex = start;
  return pattern.test(text) ? pattern.lastIndex : text.length;
}

/** The offset after the string literal that starts at `start`. */
function stringEnd(text: string, start: number): number {
  const quote = closingQuote(text, start + 1);
  return quote === -1 ? text.length : quote + 1;
}

/** The offset after the value that starts at `start`. */
function valueEnd(text: string, start: number): number {
  if (text[start] === '"') return stringEnd(text, start);
  if (text[start] !== '{' && text[start] !== '[') return after(LITERAL, text, start);
  let at = start + 1;
  for (let depth = 1; depth > 0 && at < text.length;) {
    at = after(UP_TO_QUOTE_OR_BRACKET, text, at);
    if (text[at] === '"') at = stringEnd(text, at);
    else depth += '{['.includes(text.charAt(at++)) ? 1 : -1;
  }
  return at;
}
