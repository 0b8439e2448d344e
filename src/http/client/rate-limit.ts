import { backoff, type BackoffRange } from '../../lib/async/backoff.ts';

/** The least pause before a retry, in milliseconds. */
const PAUSE: BackoffRange = { first: 250, most: 10_000 };

/** True when a server, or a proxy before it, says that it cannot serve, and asks for no pause. Another instance may serve. */
export function isOutage({
  status,
  headers,
}: {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
}): boolean {
  return status >= 502 && status <= 504 && headers['retry-after'] === undefined;
}

/**
 * Milliseconds until a refused request may be repeated; null when its response is final. A 429 need not say how long
 * to wait (RFC 6585 section 4). A 503 that does not say so is an outage.
 * @param toldMs from `Retry-After`
 * @param attempt 1 for the first
 */
export function pauseAfter(status: number, toldMs: number | null, attempt: number): number | null {
  if (status !== 429 && (status !== 503 || toldMs === null)) return null;
  return Math.max(toldMs ?? 0, backoff(attempt, PAUSE, Math.random));
}
