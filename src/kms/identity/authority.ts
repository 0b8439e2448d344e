import { createSecretKey } from 'node:crypto';
import { hkdfSha256 } from '../../lib/crypto/hkdf.js';
import { P256Key } from '../../lib/crypto/p256.js';
import { signMessage } from '../../lib/crypto/sign-message.js';
import { type IdentityCa, identityCa } from '../../lib/x509/svid.js';
import type { RootEpoch } from '../root-keys.js';

/** Not the salt of applications' keys, so no application id can lead to these. */
const SALT = createSecretKey(Buffer.from('dstack-identity-v1'));

/** What one root epoch contributes to the trust domain (spec/identity.md section 1). */
export interface Authority {
  readonly ca: IdentityCa;
  /** By the secp256k1 root, over the CA's public key and the trust domain. */
  readonly signature: Uint8Array;
  readonly challengeKey: Uint8Array;
}

export function deriveAuthority({ rootCaKey, k256 }: RootEpoch, trustDomain: string): Authority {
  const derive = (label: string): Uint8Array => hkdfSha256(rootCaKey.scalar, [Buffer.from(label)], 32, SALT);
  const ca = identityCa(new P256Key(derive('ca')), trustDomain);
  return {
    ca,
    signature: signMessage(k256, 'dstack-identity-ca-v1', ca.spki, Buffer.from(trustDomain)),
    challengeKey: derive('challenge'),
  };
}
