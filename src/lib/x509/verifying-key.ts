import type { KeyObject } from 'node:crypto';
import { P256PublicKey } from '../crypto/p256-public-key.ts';
import { equalBytes } from '../encoding/bytes.ts';

/** A public key that verifies signatures: our own class for P-256, Node's KeyObject for any other kind. */
export type VerifyingKey = KeyObject | P256PublicKey;

export function isSameKey(a: VerifyingKey, b: VerifyingKey): boolean {
  if (a === b) return true;
  if (a instanceof P256PublicKey) return b instanceof P256PublicKey && equalBytes(a.coordinates, b.coordinates);
  return !(b instanceof P256PublicKey) && a.equals(b);
}
