import type { CallContext, MethodOptions } from '../../http/method.ts';
import { missingName } from '../../http/unread-data.ts';

/** Both projects added `root_epoch` and `app_epoch` to `GetKey`, and generated clients depend on each one's numbers. */
export const EPOCH_NUMBERS = {
  GuestAgent: {
    request: [
      [4, 1001],
      [5, 1002],
    ],
    response: [
      [3, 1000],
      [4, 1001],
    ],
  },
  DstackGuest: {
    request: [
      [3, 1000],
      [4, 1001],
    ],
    response: [
      [4, 1000],
      [5, 1001],
    ],
  },
} as const satisfies Record<string, MethodOptions<never>['prpcNumbers']>;

/** The options of the methods that take `GetKeyArgs`. */
export const TAKES_PATH = {
  strict: true,
  nameFields: ['path'],
  prpcNumbers: { request: EPOCH_NUMBERS.GuestAgent.request, response: [] },
} as const satisfies MethodOptions<never>;

/**
 * Proto3 cannot tell a missing name from an empty one, so all callers who forgot it would share one key. Only a POST of prpc
 * gets that key, because upstream's SDKs ask for it by default.
 * @throws ServiceError INVALID_ARGUMENT
 */
export function assertNamed(field: 'path' | 'domain', name: string, { door }: CallContext): void {
  if (name === '' && door !== 'prpc') throw missingName(field);
}
