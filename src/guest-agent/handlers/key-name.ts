import type { HandlerContext } from '@connectrpc/connect';
import { missingName } from '../../http/unread-data.ts';

/**
 * Proto3 cannot tell a missing name from an empty one, so all callers who forgot it would share one key. Only a POST of prpc
 * gets that key, because upstream's SDKs ask for it by default.
 * @throws ServiceError INVALID_ARGUMENT
 */
export function assertNamed(field: 'path' | 'domain', name: string, { protocolName }: HandlerContext): void {
  if (name === '' && protocolName !== 'prpc') throw missingName(field);
}
