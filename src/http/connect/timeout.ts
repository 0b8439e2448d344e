import type { HttpRequest } from '../connection.js';
import { headerValue } from '../exchange.js';
import type { Door } from '../method.js';

const MS_PER_UNIT: Readonly<Record<string, number>> = { H: 3_600_000, M: 60_000, S: 1000, m: 1, u: 1e-3, n: 1e-6 };

export const timeoutHeader = (protocol: Door): string =>
  protocol === 'connect' ? 'connect-timeout-ms' : 'grpc-timeout';

/** Milliseconds that the client will wait; null without a deadline, NaN for a malformed one. */
export function clientTimeout(request: HttpRequest, protocol: Door): number | null {
  const text = headerValue(request, timeoutHeader(protocol));
  if (text === null) return null;
  if (protocol === 'connect') return /^\d{1,10}$/.test(text) ? Number(text) : NaN;
  return /^\d{1,8}.$/.test(text) ? Number.parseInt(text, 10) * (MS_PER_UNIT[text.slice(-1)] ?? NaN) : NaN;
}
