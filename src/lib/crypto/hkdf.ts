import { createHmac, createSecretKey, type KeyObject } from 'node:crypto';

/** Salts by what they derive: keys of the KMS and the older guest API, its keys for sealed environments, keys of the newer guest API. */
export const HKDF_SALT = {
  ratls: createSecretKey(Buffer.from('RATLS', 'latin1')),
  sealedEnv: createSecretKey(Buffer.from('dstack-sealed-env-v1', 'latin1')),
  guestV1: createSecretKey(Buffer.from('dstack-guest-v1', 'latin1')),
} as const;

const HASH_LENGTH = 32;
const MAX_LENGTH = 255 * HASH_LENGTH;

/**
 * HKDF-SHA256 (RFC 5869) with the plain concatenation of `contexts` as info: no separators, no lengths
 * (spec/key-release.md section 1), so contexts of variable length must not stand next to one another where an
 * outsider chooses them. `ikm` is the parent secret, usually 32 bytes; `length` 1 to 8160 bytes.
 *
 * Two HMACs of `node:crypto` with the salt's key object kept cost two thirds of its own `hkdfSync`, whose
 * job set-up dominates at this size.
 * @throws RangeError for another `length`
 */
export function hkdfSha256(
  ikm: Uint8Array,
  contexts: readonly Uint8Array[],
  length = HASH_LENGTH,
  salt: KeyObject = HKDF_SALT.ratls,
): Uint8Array {
  if (!Number.isInteger(length) || length < 1 || length > MAX_LENGTH)
    throw new RangeError(`HKDF length must be 1 to ${MAX_LENGTH} bytes`);
  return expand(extract(ikm, salt), contexts, length);
}

/** `hkdfSha256` with its defaults for many children of one parent, at half the cost each. */
export function hkdfChildrenOf(ikm: Uint8Array): (contexts: readonly Uint8Array[]) => Uint8Array {
  const pseudoRandomKey = createSecretKey(extract(ikm, HKDF_SALT.ratls));
  return (contexts) => expand(pseudoRandomKey, contexts, HASH_LENGTH);
}

function extract(ikm: Uint8Array, salt: KeyObject): Uint8Array {
  return createHmac('sha256', salt).update(ikm).digest();
}

function expand(pseudoRandomKey: Uint8Array | KeyObject, contexts: readonly Uint8Array[], length: number): Uint8Array {
  const out = new Uint8Array(length);
  let block: Uint8Array = new Uint8Array(0);
  for (let counter = 1, at = 0; at < length; counter++, at += HASH_LENGTH) {
    const hmac = createHmac('sha256', pseudoRandomKey);
    if (block.length > 0) hmac.update(block);
    for (const context of contexts) hmac.update(context);
    block = hmac.update(Uint8Array.of(counter)).digest();
    out.set(block.subarray(0, length - at), at);
  }
  return out;
}
