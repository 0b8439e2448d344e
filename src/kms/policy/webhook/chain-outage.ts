/**
 * Texts with which existing auth services report that they could not read their chain: the current ones one sentence,
 * those of 0.5 the error of their Ethereum library or of the system (spec/kms.md section 16).
 */
const OUTAGES = [
  /^authorization backend unavailable$/i,
  /\bcode=(NETWORK_ERROR|SERVER_ERROR|TIMEOUT|UNKNOWN_ERROR|BAD_DATA)\b/,
  /^(HTTP request failed|The request took too long to respond|RPC Request failed)\./,
  /\b(ECONNREFUSED|ECONNRESET|ETIMEDOUT|ENOTFOUND|EAI_AGAIN|EHOSTUNREACH|ENETUNREACH)\b/,
];

/**
 * True when a denial means that the auth service had no decision from its chain. Existing services then leave the
 * gateway out. The text alone could come from the contract of an application, whose owner writes it.
 */
export function isChainOutage(denial: { readonly reason: string; readonly gatewayAppId: string }): boolean {
  return denial.gatewayAppId === '' && OUTAGES.some((text) => text.test(denial.reason));
}
