import { expand, extract, hkdf } from '@noble/hashes/hkdf.js';
import { sha256 } from '@noble/hashes/sha2.js';

/** Salts by what they derive: keys of the KMS and the older guest API, its keys for sealed environments, keys of the newer guest API. */
export const HKDF_SALT = {
  ratls: Buffer.from('RATLS'),
  sealedEnv: Buffer.from('dstack-sealed-env-v1'),
  guestV1: Buffer.from('dstack-guest-v1'),
} as const;

const KEY_BYTES = 32;

/**
 * Derives 32 bytes by HKDF-SHA256 (RFC 5869), with the plain concatenation of `contexts` as info: no separators, no lengths
 * (spec/key-release.md section 1). So contexts of variable length must not stand next to one another where an
 * outsider chooses them. Node's `hkdfSync` cannot do this, because it refuses more than 1,024 bytes of info.
 */
export function hkdfSha256(
  ikm: Uint8Array,
  contexts: readonly Uint8Array[],
  salt: Uint8Array = HKDF_SALT.ratls,
): Uint8Array {
  return hkdf(sha256, ikm, salt, Buffer.concat(contexts), KEY_BYTES);
}

/** `hkdfSha256` with its default salt for many children of one parent, at half the cost each. */
export function hkdfChildrenOf(ikm: Uint8Array): (contexts: readonly Uint8Array[]) => Uint8Array {
  const pseudoRandomKey = extract(sha256, ikm, HKDF_SALT.ratls);
  return (contexts) => expand(sha256, pseudoRandomKey, Buffer.concat(contexts), KEY_BYTES);
}
