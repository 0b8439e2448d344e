/**
 * The milliseconds that a response asks its client to wait (RFC 9110 section 10.2.3); null if it names no time. A date
 * counts from the response's own `Date`, so that a wrong local clock does not matter.
 * @param headers names in lower case
 * @param now unix milliseconds, for a response without `Date`
 */
export function retryAfterMs(headers: Readonly<Record<string, string>>, now = NaN): number | null {
  const value = headers['retry-after']?.trim();
  if (value === undefined) return null;
  if (/^\d+(\.\d+)?$/.test(value)) return Number(value) * 1000;
  const ms = httpDate(value) - (httpDate(headers['date'] ?? '') || now);
  return Number.isNaN(ms) ? null : Math.max(0, ms);
}

function httpDate(text: string): number {
  return text.endsWith(' GMT') ? Date.parse(text) : NaN;
}
