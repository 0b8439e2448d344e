import { sha256 } from '../../lib/crypto/sha256.ts';

/** Length of a verifier's challenge, and of the hash of a session key. */
const HASH_LENGTH = 32;
const NO_SESSION_KEY = new Uint8Array(HASH_LENGTH);

/**
 * The nonce that GPUs sign for a verifier's challenge (notes/gpu-evidence.md section 6.2).
 * @param challenge 32 random bytes of the verifier
 * @param sessionKeyHash SHA-256 of the session key's SPKI, if the verdict is about a session
 * @throws TypeError when either is not 32 bytes
 */
export function gpuNonce(challenge: Uint8Array, sessionKeyHash?: Uint8Array): Uint8Array {
  return bind('dstack-gpu-nonce-v1', challenge, sessionKeyHash);
}

/**
 * Report data of a quote in which measured code vouches for evidence that it collected itself. Such code must never call
 * this for evidence it was handed.
 * @param bundles as the GPUs' driver gave them, in the order in which they are handed out
 * @returns 64 bytes
 * @throws TypeError as `gpuNonce`
 */
export function gpuBindingReportData(
  challenge: Uint8Array,
  sessionKeyHash: Uint8Array | undefined,
  bundles: readonly Uint8Array[],
): Uint8Array {
  const hashes = bundles.map((bundle) => sha256(bundle));
  const reportData = new Uint8Array(64);
  reportData.set(bind('dstack-gpu-bind-v1', challenge, sessionKeyHash, hashes));
  return reportData;
}

function bind(
  label: string,
  challenge: Uint8Array,
  sessionKeyHash: Uint8Array = NO_SESSION_KEY,
  rest: readonly Uint8Array[] = [],
): Uint8Array {
  if (challenge.length !== HASH_LENGTH) throw new TypeError('a challenge to GPUs is 32 bytes');
  if (sessionKeyHash.length !== HASH_LENGTH) throw new TypeError('the hash of a session key is 32 bytes');
  return sha256(`${label}\0`, challenge, sessionKeyHash, ...rest);
}
