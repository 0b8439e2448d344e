import { type KeyObject, verify } from 'node:crypto';
import { P256PublicKey } from '../crypto/p256-public-key.ts';
import type { VerifyingKey } from './verifying-key.ts';

export const P384_SIGNATURE_BYTES = 96;

export function isP384Key(key: VerifyingKey): key is KeyObject {
  return !(key instanceof P256PublicKey) && key.asymmetricKeyDetails?.namedCurve === 'secp384r1';
}

/**
 * True when `signature` is ECDSA on P-384 with SHA-384 over `message`, r‖s of 48 bytes each. False for a key on any other
 * curve.
 */
export function isP384Signature(key: VerifyingKey, message: Uint8Array, signature: Uint8Array): boolean {
  return (
    signature.length === P384_SIGNATURE_BYTES &&
    isP384Key(key) &&
    verify('sha384', message, { key, dsaEncoding: 'ieee-p1363' }, signature)
  );
}
