import type { ZodError } from 'zod';
import type { DuplicateKey } from '../encoding/json.ts';

/** Problems reported for one value. */
const MAX_ISSUES = 4;

/**
 * Lists the schema errors of the value at `location` in a file ("" for its top), each with its path. Empty without an
 * error.
 */
export function problemsOf(error: ZodError | undefined, location: string): readonly string[] {
  return (error?.issues ?? []).slice(0, MAX_ISSUES).map(({ path, message }) => {
    const at = [...(location === '' ? [] : [location]), ...path.map(String)].join('.');
    return at === '' ? message : `${at}: ${message}`;
  });
}

export function duplicateProblem({ path, position }: DuplicateKey): string {
  return `${path.join('.')}: must not be there twice (${position})`;
}
