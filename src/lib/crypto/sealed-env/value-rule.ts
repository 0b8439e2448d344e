import { shortQuote } from '../../encoding/printable.ts';
import { FormatError } from '../../errors/format-error.ts';
import { compilePattern } from './pattern.ts';

// What follows the colon in an entry of `allowed_envs` (notes/guest-agent.md section 14).

/** null if it takes too long to find out. */
export type ValueRule = (value: string) => boolean | null;

type NumberKind = 'int' | 'float';

const MAX_RULE_BYTES = 4096;
const MAX_DIGITS = 64;
/** Both kinds are held as integers below these limits, decimals in units of 10^-64. So comparisons are exact. */
const LIMITS = { int: 2n ** 127n, float: 10n ** BigInt(2 * MAX_DIGITS) };

/** @throws FormatError */
export function parseValueRule(text: string): ValueRule {
  if (Buffer.byteLength(text) > MAX_RULE_BYTES) throw new FormatError(`is longer than ${MAX_RULE_BYTES} bytes`);
  const [, pattern, kind, ranges = '..', optional] = /^(?:\/(.*)\/|(int|float)(?:\((.*)\))?)(\?)?$/s.exec(text) ?? [];
  let matches: ValueRule;
  if (pattern !== undefined) matches = compilePattern(pattern);
  else if (kind === 'int' || kind === 'float') matches = numberRule(kind, ranges);
  else throw new FormatError('is none of int, float and /pattern/');
  return (value) => (optional !== undefined && value === '') || matches(value);
}

function numberRule(kind: NumberKind, text: string): ValueRule {
  const ranges = text.split('|').map((range) => rangeOf(kind, range));
  return (value) => {
    const number = numberOf(kind, value);
    return number !== null && ranges.some(([first, last]) => first <= number && number <= last);
  };
}

function rangeOf(kind: NumberKind, text: string): readonly [first: bigint, last: bigint] {
  const invalid = (): Error =>
    new FormatError(`has ${shortQuote(text)}, which is neither a number nor a range with one, such as 1..=9 or 0..<9`);
  const bound = (digits: string): bigint => {
    const number = numberOf(kind, digits);
    if (number === null) throw invalid();
    return number;
  };
  const range = /^(?:([^<]+)(<)?)?\.\.(?:([=<])(.+))?$/.exec(text);
  if (range === null) return [bound(text), bound(text)];
  const [, start, above, relation, end] = range;
  const first = start === undefined ? -LIMITS[kind] : bound(start) + (above === undefined ? 0n : 1n);
  const last = end === undefined ? LIMITS[kind] - 1n : bound(end) - (relation === '<' ? 1n : 0n);
  if (first > last) throw invalid();
  return [first, last];
}

/** null for any but the canonical form. */
function numberOf(kind: NumberKind, text: string): bigint | null {
  const [, whole, fraction = ''] = /^(-?(?:0|[1-9]\d*))(?:\.(\d+))?$/.exec(text) ?? [];
  if (whole === undefined || text.length > MAX_DIGITS || (kind === 'int' && fraction !== '')) return null;
  const number = BigInt(kind === 'int' ? whole : whole + fraction.padEnd(MAX_DIGITS, '0'));
  if (number === 0n && text.startsWith('-')) return null;
  return -LIMITS[kind] <= number && number < LIMITS[kind] ? number : null;
}
