import { type P256Key, p256ChildKey } from '../../../src/lib/crypto/p256.ts';

/** An app's CA key: child of the KMS root by the app's id of 20 bytes (notes/attestation.md section 9.6). */
export function appCaKey(rootScalar: Uint8Array, appId: Uint8Array): P256Key {
  return p256ChildKey(rootScalar, [appId, Buffer.from('app-ca', 'latin1')]);
}
