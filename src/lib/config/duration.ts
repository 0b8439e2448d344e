import { z } from 'zod';

const UNITS: Readonly<Record<string, number>> = { s: 1, m: 60, h: 3600 };
const PART = /(\d{1,6}) ?(s|m|h)[a-z]* ?/g;

/**
 * A time of 1 second to an hour, in seconds: a number of them, or text as in files of upstream's services, such as "2m"
 * or "1m 30s".
 */
export const duration = z
  .union([z.number(), z.string().regex(/^(\d{1,6} ?(s|secs?|seconds?|m|mins?|minutes?|h|hours?|hrs?|hr) ?)+$/)], {
    error: 'must be a time such as "2m", or a number of seconds',
  })
  .transform((value) =>
    typeof value === 'number'
      ? value
      : [...value.matchAll(PART)].reduce((sum, [, count, unit = '']) => sum + Number(count) * (UNITS[unit] ?? 0), 0),
  )
  .refine((seconds) => seconds >= 1 && seconds <= 3600, { error: 'must be at least a second and at most an hour' });
