import { FormatError } from '../../lib/errors/format-error.ts';
import type { TcbPolicy } from '../verdict/options.ts';

type Rule = readonly [holds: (value: unknown) => boolean, wanted: string];

// One text in place of a list would match each of its substrings.
const isTexts = (list: unknown): boolean => Array.isArray(list) && list.every((item) => typeof item === 'string');
// Text would be appended to a date.
const AMOUNT: Rule = [(value) => typeof value === 'number' && value >= 0, 'a number that is not negative'];

const RULES: Readonly<Record<keyof TcbPolicy, Rule>> = {
  acceptedTcbStatuses: [isTexts, 'a list of texts'],
  acceptedAdvisoryIds: [(value) => value === 'any' || isTexts(value), 'a list of texts, or "any"'],
  tcbGraceSeconds: AMOUNT,
  minimumTcbEvaluationNumber: AMOUNT,
};

/**
 * Reads the option `tcb` of the verifier library and of the KMS client. The result has only the fields that are set.
 * @throws FormatError naming the field
 */
export function readTcbPolicy(given: object): TcbPolicy {
  const fields = new Map(Object.entries(given));
  return Object.fromEntries(
    Object.entries(RULES).flatMap(([name, [holds, wanted]]) => {
      const value: unknown = fields.get(name);
      if (value !== undefined && !holds(value)) throw new FormatError(`tcb.${name} must be ${wanted}`);
      return value === undefined ? [] : [[name, value]];
    }),
  );
}
