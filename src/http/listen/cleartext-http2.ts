import type { Log } from '../../lib/log/log.js';

/** First nghttp2 version in which malformed frames cannot end the process (CVE-2026-27135). */
const FIRST_SAFE = [1, 68, 1] as const;

/**
 * The reason not to serve HTTP/2 in cleartext, where anybody can send any frame; null when it is safe.
 * @param version of nghttp2, the HTTP/2 library Node was built with
 */
export function cleartextHttp2Refusal(version: string | undefined = process.versions['nghttp2']): string | null {
  const parts = (version ?? '').split('.').map(Number);
  const at = FIRST_SAFE.findIndex((part, i) => part !== parts[i]);
  if (at === -1 || (parts[at] ?? 0) > (FIRST_SAFE[at] ?? 0)) return null;
  return `HTTP/2 is off on cleartext listeners: malformed frames end Node ${process.versions.node} (nghttp2 ${version}, needs ${FIRST_SAFE.join('.')})`;
}

/** Warns when an old Node forces cleartext listeners to do without HTTP/2. */
export function warnOfOldNode(log: Log): void {
  const refusal = cleartextHttp2Refusal();
  if (refusal !== null) log.warn({}, refusal);
}
