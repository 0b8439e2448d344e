import { P256PublicKey } from '../../lib/crypto/p256-public-key.ts';
import type { VerifyingKey } from '../../lib/x509/verifying-key.ts';

/**
 * True when `signature` (r‖s, 64 bytes) is `key`'s ECDSA signature over the SHA-256 of `data`; false for any other kind
 * of key.
 */
export function verifyRawP256(key: VerifyingKey, data: Uint8Array, signature: Uint8Array): boolean {
  return (
    signature.length === 64 &&
    key instanceof P256PublicKey &&
    key.verify('sha256', data, { bytes: signature, encoding: 'ieee-p1363' })
  );
}
