import { createPrivateKey, createPublicKey, type KeyObject } from 'node:crypto';

/** PKCS#8 of a private key without attributes (RFC 8410 section 7), up to its 32 bytes. */
const PREFIX = {
  X25519: Buffer.from('302e020100300506032b656e04220420', 'hex'),
  Ed25519: Buffer.from('302e020100300506032b657004220420', 'hex'),
};

/** The key object of 32 secret bytes. OpenSSL derives the public half. */
export function rawPrivateKey(curve: keyof typeof PREFIX, secret: Uint8Array): KeyObject {
  return createPrivateKey({ key: Buffer.concat([PREFIX[curve], secret]), format: 'der', type: 'pkcs8' });
}

/** The 32 bytes of its public half. */
export function rawPublicKeyOf(privateKey: KeyObject): Uint8Array {
  return new Uint8Array(Buffer.from(createPublicKey(privateKey).export({ format: 'jwk' }).x ?? '', 'base64url'));
}
