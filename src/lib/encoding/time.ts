import { FormatError } from '../errors/format-error.ts';

const ISO_8601 =
  /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d)(?::(\d\d)(?:[.,](\d{1,9}))?)?)? ?(?:Z|UTC|GMT|([+-]\d\d)(?::?(\d\d))?)?$/i;
const [CENTURY_START, CENTURY_END] = [Date.UTC(2000, 0), Date.UTC(2100, 0)];

/**
 * A date or time in ISO 8601, UTC unless it has a zone, or unix seconds of this century. Other numbers are more likely
 * a date without dashes, or milliseconds.
 * @throws FormatError
 */
export function readTime(input: string): Date {
  const text = input.trim();
  const unix = /^\d{1,12}(\.\d{1,9})?$/.test(text) ? Math.round(Number(text) * 1000) : NaN;
  if (unix >= CENTURY_START && unix < CENTURY_END) return new Date(unix);
  const [, day, minute = '00:00', second = '00', fraction = '', zoneHours = '+00', zoneMinutes = '00'] =
    ISO_8601.exec(text) ?? [];
  if (day === undefined)
    throw new FormatError(
      'must be a date in ISO 8601, such as 2026-01-31 or 2026-01-31T08:00Z, or unix seconds of this century',
    );
  const time = new Date(`${day}T${minute}:${second}.${fraction.padEnd(3, '0').slice(0, 3)}${zoneHours}:${zoneMinutes}`);
  // Date turns 30 February into a day of March.
  if (Number.isNaN(time.getTime()) || !new Date(day).toISOString().startsWith(day))
    throw new FormatError('is a date or time that does not exist');
  return time;
}
