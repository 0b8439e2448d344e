import { hex } from '../../lib/encoding/hex.ts';
import { invalidArgument } from '../../lib/errors/service-error.ts';
import { isChainHash } from '../config/expected-root.ts';

const MAX_URL = 2048;

/** @throws ServiceError INVALID_ARGUMENT unless `url` is an https URL without credentials, which the log would show */
export function checkSourceUrl(url: string): void {
  const parsed = url.length <= MAX_URL && URL.canParse(url) ? new URL(url) : null;
  if (parsed?.protocol !== 'https:' || parsed.username !== '' || parsed.password !== '')
    throw invalidArgument(`source_url must be an https URL of at most ${MAX_URL} characters, without user or password`);
}

/**
 * The roots whose keys may be received, lower-case hex; null for any.
 * @param requested secp256k1 root public key of the request; empty for none
 * @param configured `core.expected_root`. A chain hash in it can only be compared with the keys, once they are here
 * @throws ServiceError INVALID_ARGUMENT
 */
export function rootsToExpect(requested: Uint8Array, configured: readonly string[] | null): readonly string[] | null {
  if (requested.length === 0) return configured;
  if (requested.length !== 33) throw invalidArgument('expected_k256_pubkey must be 33 bytes');
  const root = hex(requested);
  if (configured !== null && !configured.includes(root) && !configured.some(isChainHash))
    throw invalidArgument('expected_k256_pubkey is not among the roots that core.expected_root names');
  return [root];
}

/** @throws ServiceError INVALID_ARGUMENT unless the token can be sent in a header */
export function checkSourceToken(token: string): void {
  if (!/^[ -~]{0,4096}$/.test(token))
    throw invalidArgument('source_token must be at most 4096 printable ASCII characters');
}
