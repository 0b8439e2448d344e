// The parts of a pattern that match one character. Each becomes a class in JavaScript's syntax with the flag `v`.
import { shortQuote } from '../../encoding/printable.ts';
import { FormatError } from '../../errors/format-error.ts';
import type { PatternText } from './pattern-text.ts';

/** A symmetric difference repeats its operands, so a chain of them grows exponentially. */
const MAX_CLASS_LENGTH = 100_000;

const ASCII_CLASSES: Readonly<Record<string, string>> = {
  alnum: '0-9A-Za-z',
  alpha: 'A-Za-z',
  ascii: String.raw`\0-\x7f`,
  blank: String.raw`\t `,
  cntrl: String.raw`\0-\x1f\x7f`,
  digit: '0-9',
  graph: '!-~',
  lower: 'a-z',
  print: ' -~',
  punct: String.raw`!-\/:-@\[-\`\{-~`,
  space: String.raw`\t-\r `,
  upper: 'A-Z',
  word: '0-9A-Za-z_',
  xdigit: '0-9A-Fa-f',
};
const ASCII_CLASS = new RegExp(String.raw`^\[:(\^?)(${Object.keys(ASCII_CLASSES).join('|')}):\]`);

/** With the flag `u`, and without it. */
const PERL_CLASSES: Readonly<Record<string, readonly [string, string]>> = {
  d: [String.raw`\p{Nd}`, '0-9'],
  s: [String.raw`\p{White_Space}`, String.raw`\t-\r `],
  w: [String.raw`\p{Alphabetic}\p{M}\p{Nd}\p{Pc}\p{Join_Control}`, '0-9A-Za-z_'],
};
const CONTROLS: Readonly<Record<string, string>> = { a: '\u0007', f: '\f', n: '\n', r: '\r', t: '\t', v: '\v' };
const PROPERTY_KEYS: Readonly<Record<string, string>> = {
  gc: 'gc',
  generalcategory: 'gc',
  sc: 'sc',
  script: 'sc',
  scx: 'scx',
  scriptextensions: 'scx',
};

const escaped = (code: number): string => `\\u{${code.toString(16)}}`;
const perlClass = (letter: string, text: PatternText): string => String(PERL_CLASSES[letter]?.[text.has('u') ? 0 : 1]);

export const wordCharacter = (text: PatternText): RegExp => new RegExp(`[${perlClass('w', text)}]`, 'v');

/** @throws FormatError */
export function readCharacters(text: PatternText): RegExp {
  const anyButLineEnds = text.has('R') ? String.raw`[^\r\n]` : String.raw`[^\n]`;
  const dot = text.take(/^\./) && (text.has('s') ? String.raw`\p{Any}` : anyButLineEnds);
  const set = dot ?? bracketed(text) ?? namedClass(text);
  const code = set === null ? literal(text, /^[^\\(*+?{]/u, false) : 0;
  const source = set ?? escaped(code);
  if (text.has('u')) return new RegExp(source, text.has('i') ? 'vi' : 'v');
  // Without that flag, a class is one of bytes, and only ASCII has cases.
  if (set !== null && new RegExp(set, 'v').test('\u00ff')) throw new FormatError('can match a part of a character');
  return code > 0x7f
    ? new RegExp(source, 'v')
    : new RegExp(`(?=[\\0-\\x7f])(?${text.has('i') ? 'i' : ''}:${source})`, 'v');
}

/** All operations on sets have the same precedence, which is below that of a union. */
function bracketed(text: PatternText): string | null {
  if (!text.take(/^\[/)) return null;
  return text.nested(() => {
    const negation = text.take(/^\^/)?.[0] ?? '';
    let leading = '';
    while (text.take(/^-/)) leading = escaped(0x2d);
    if (leading === '' && text.take(/^\]/)) leading = escaped(0x5d);
    let set = `[${leading}${union(text)}]`;
    while (!text.take(/^\]/)) {
      const [operator] = text.take(/^(?:&&|--|~~)/) ?? [];
      const other = `[${union(text)}]`;
      set = operator === '~~' ? `[[${set}--${other}][${other}--${set}]]` : `[${set}${operator}${other}]`;
      if (set.length > MAX_CLASS_LENGTH) throw new FormatError('has too many operations on classes');
    }
    return `[${negation}${set}]`;
  });
}

function union(text: PatternText): string {
  let members = '';
  while (!text.isAt(/^(?:\]|&&|--|~~)/)) {
    const [, negation, name = ''] = text.take(ASCII_CLASS) ?? [];
    members += negation === undefined ? (bracketed(text) ?? range(text)) : `[${negation}${ASCII_CLASSES[name]}]`;
  }
  return members;
}

function range(text: PatternText): string {
  const dash = text.has('x') ? /^-(?!\s*[\]-])/ : /^-(?![\]-])/;
  const named = namedClass(text);
  if (named !== null && text.isAt(dash)) throw text.invalid();
  if (named !== null) return named;
  const first = literal(text, /^[^\\]/u, true);
  const last = text.take(dash) ? literal(text, /^[^\\]/u, true) : first;
  if (last < first) throw new FormatError('has an empty range of characters');
  return `${escaped(first)}-${escaped(last)}`;
}

function namedClass(text: PatternText): string | null {
  const letter = text.take(/^\\([dsw])/i)?.[1];
  if (letter !== undefined) return `[${letter in PERL_CLASSES ? '' : '^'}${perlClass(letter.toLowerCase(), text)}]`;
  const found = text.has('u') ? text.take(/^\\([pP])(?:([A-Za-z])|\{(?:([^}:=!]*)(!=|[:=]))?([^}]*)\})/) : null;
  if (found === null) return null;
  const [whole, sign, short, key, relation, name = short ?? ''] = found;
  const property = spellingsOf(key, name).find(isProperty);
  if (property === undefined) throw new FormatError(`has ${shortQuote(whole)}, which is no supported Unicode property`);
  // V8 does not fold the cases of this one property.
  const set = property === 'ASCII' ? ASCII_CLASSES['ascii'] : `\\p{${property}}`;
  return `[${(sign === 'P') === (relation === '!=') ? '' : '^'}${set}]`;
}

/** Rust ignores case, spaces and underscores in these names, and JavaScript does not. */
function spellingsOf(key: string | undefined, name: string): string[] {
  const words = name.trim().split(/[\s_-]+|(?<=[a-z])(?=[A-Z])/);
  const titled = words.map((word) => word.slice(0, 1).toUpperCase() + word.slice(1).toLowerCase()).join('_');
  const names = [name, titled, name.toUpperCase(), name.toLowerCase()].filter((one) => /^\w+$/.test(one));
  const keys = key === undefined ? ['', 'sc='] : [`${PROPERTY_KEYS[key.toLowerCase().replaceAll(/[\s_-]/g, '')]}=`];
  return keys.flatMap((prefix) => names.map((one) => prefix + one));
}

function isProperty(name: string): boolean {
  try {
    return Boolean(new RegExp(`\\p{${name}}`, 'u'));
  } catch {
    return false;
  }
}

/** @param plain the characters that stand for themselves here */
function literal(text: PatternText, plain: RegExp, isInClass: boolean): number {
  const hex = text.take(/^\\(?:x(\p{AHex}{2})|u(\p{AHex}{4})|U(\p{AHex}{8})|[xuU]\{(\p{AHex}+)\})/u);
  const quoted = hex === null ? text.take(/^\\([afnrtv]|[[\0-\x7f]--[\dA-Za-z<>]])/v)?.[1] : undefined;
  const character = hex === null ? (quoted === undefined ? text.take(plain)?.[0] : (CONTROLS[quoted] ?? quoted)) : '';
  const code = hex === null ? character?.codePointAt(0) : Number.parseInt(hex.slice(1).join(''), 16);
  const isByte = !text.has('u') && (isInClass || hex?.[1] !== undefined);
  if (code === undefined || code > (isByte ? 0x7f : 0x10_ffff) || (code >= 0xd800 && code <= 0xdfff))
    throw text.invalid();
  return code;
}
