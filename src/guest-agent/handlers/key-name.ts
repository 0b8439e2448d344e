import type { CallContext, MethodOptions } from '../../http/method.js';
import { invalidArgument } from '../../lib/errors/service-error.js';

/** The options of the methods that take `GetKeyArgs`. */
export const TAKES_PATH = {
  mainFields: ['path'],
  refusedField: {
    name: 'name',
    number: 1000,
    advice: "write `path`. Upstream's agent ignores `name`, and would give one key for all names",
  },
} as const satisfies MethodOptions<never>;

/**
 * Proto3 cannot tell a missing name from an empty one, so all callers who forgot it would share one key. Only prpc serves
 * that key, because upstream's SDKs ask for it by default.
 * @throws ServiceError INVALID_ARGUMENT
 */
export function assertNamed(field: 'path' | 'domain', name: string, { door }: CallContext): void {
  if (name === '' && door !== 'prpc')
    throw invalidArgument(`${field} is missing or empty: all calls without one would get the same key`);
}
