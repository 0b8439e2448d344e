import { parseHex } from '../../lib/encoding/hex.ts';
import { invalidArgument } from '../../lib/errors/service-error.ts';
import { askedIn, isDemand, normalizedName } from '../../http/unread-data.ts';

/** Longest hex text of any parameter of a documented URL: twice the largest field, and a prefix. */
const MAX_HEX = 4096;

/**
 * The bytes of a hex query parameter of a documented URL (spec/api.md section 1): `0x` optional, any case.
 * @returns null when the parameter is absent
 * @throws ServiceError INVALID_ARGUMENT naming the parameter: given twice, odd length, not hex, too long
 */
export function queryBytes(query: URLSearchParams, name: string): Uint8Array | null {
  const text = querySingle(query, name);
  if (text === null) return null;
  const digits = text.replace(/^(?:0x)+/i, '');
  if (digits.length > MAX_HEX) throw invalidArgument(`${name} is too long`);
  if (digits.length % 2 !== 0) throw invalidArgument(`${name}: Odd number of digits`);
  const bytes = parseHex(digits);
  if (bytes === null) throw invalidArgument(`${name} is not hex`);
  return bytes;
}

/**
 * Refuses a query with parameters of which none is known: the one that matters is misspelt, and the evidence would be
 * over nothing. `json` means nothing here and is common.
 * @throws ServiceError INVALID_ARGUMENT naming the first
 */
export function checkParameters(query: URLSearchParams, known: readonly string[]): void {
  checkSpelling(query, known);
  const names = [...query.keys()].filter((name) => name !== 'json' && name !== 'encoding');
  const [first] = names;
  if (first !== undefined && !names.some((name) => known.includes(name))) throw unknownParameter(first, known);
}

/**
 * @throws ServiceError INVALID_ARGUMENT for another spelling of a known parameter, such as `userData`, and for a demand
 *   that the URL does not read, such as `nonce`, unless either repeats what is read
 */
export function checkSpelling(query: URLSearchParams, known: readonly string[]): void {
  for (const [name, value] of askedIn(query)) {
    const meant = known.find((one) => normalizedName(one) === normalizedName(name));
    const repeats = known.some((one) => isDemand(one) && query.get(one) === value);
    if (meant === undefined ? isDemand(name) && !repeats : name !== meant && value !== query.get(meant))
      throw unknownParameter(name, known);
  }
}

function unknownParameter(name: string, known: readonly string[]): Error {
  return invalidArgument(`unknown parameter \`${name.slice(0, 64)}\`: this URL takes ${known.join(', ')}`);
}

/** True if the request wants the prpc form of a documented URL: `?encoding=hex`, or no encoding where hex is the rule. */
export function wantsHex(query: URLSearchParams, otherwise: 'base64' | 'hex' = 'base64'): boolean {
  return (query.has('encoding') ? query.getAll('encoding').join() : otherwise) === 'hex';
}

/**
 * @throws ServiceError INVALID_ARGUMENT for an encoding other than `base64`, the only one left once `hex` went
 *   elsewhere
 */
export function checkEncoding(query: URLSearchParams): void {
  if ((querySingle(query, 'encoding') ?? 'base64') !== 'base64')
    throw invalidArgument('encoding must be base64 or hex');
}

/** @throws ServiceError INVALID_ARGUMENT naming the parameter, unless it is `true`, `false` or absent */
export function queryFlag(query: URLSearchParams, name: string): boolean {
  const text = querySingle(query, name) ?? 'false';
  if (text !== 'true' && text !== 'false') throw invalidArgument(`${name} must be true or false`);
  return text === 'true';
}

function querySingle(query: URLSearchParams, name: string): string | null {
  const values = query.getAll(name);
  if (values.length > 1) throw invalidArgument(`${name} is given ${values.length} times`);
  return values[0] ?? null;
}
