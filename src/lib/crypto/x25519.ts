import { KeyMaterialError } from './key-error.ts';
import { rawPrivateKey, rawPublicKeyOf } from './raw-private-key.ts';

/**
 * 32-byte X25519 public key of a raw 32-byte secret, which is clamped inside the function as RFC 7748
 * section 5 has it and stored unclamped (spec/key-release.md section 1, env_crypt_key).
 * @throws KeyMaterialError PRIVATE_KEY_INVALID
 */
export function x25519PublicKey(secret: Uint8Array): Uint8Array {
  if (secret.length !== 32) throw new KeyMaterialError('PRIVATE_KEY_INVALID', 'an X25519 secret is 32 bytes');
  return rawPublicKeyOf(rawPrivateKey('X25519', secret));
}
