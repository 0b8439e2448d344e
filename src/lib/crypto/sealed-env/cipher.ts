import { createCipheriv, createDecipheriv, createPublicKey, diffieHellman, randomBytes } from 'node:crypto';
import { AEAD_AES_256_GCM, CipherSuite, KDF_HKDF_SHA256, KEM_DHKEM_X25519_HKDF_SHA256 } from 'hpke';
import { rawPrivateKey } from '../raw-private-key.ts';
import { x25519PublicKey } from '../x25519.ts';
import { type Envelope, IV_BYTES, type SealedEpochs, TAG_BYTES } from './envelope.ts';

const suite = new CipherSuite(KEM_DHKEM_X25519_HKDF_SHA256, KDF_HKDF_SHA256, AEAD_AES_256_GCM);

export interface Recipient {
  /** X25519. */
  readonly publicKey: Uint8Array;
  /** null selects the legacy format. */
  readonly epochs: SealedEpochs | null;
}

export async function seal(plaintext: Uint8Array, { publicKey, epochs }: Recipient): Promise<Envelope> {
  if (epochs === null) return sealLegacy(plaintext, publicKey);
  // hpke takes only the bytes of its own realm, and in `node:vm` a Buffer is of another.
  const key = await suite.DeserializePublicKey(new Uint8Array(publicKey));
  const info = new Uint8Array(infoOf(epochs));
  const { encapsulatedSecret: enc, ciphertext } = await suite.Seal(key, new Uint8Array(plaintext), { info });
  return { epochs, enc, ciphertext };
}

/** The plaintext; null if the envelope is for another key or was changed. */
export async function open({ epochs, enc, ciphertext }: Envelope, secret: Uint8Array): Promise<Uint8Array | null> {
  try {
    if (epochs === null) return openLegacy(enc, ciphertext, secret);
    return await suite.Open(await suite.DeserializePrivateKey(secret, true), enc, ciphertext, { info: infoOf(epochs) });
  } catch {
    return null;
  }
}

function infoOf({ rootEpoch, appEpoch }: SealedEpochs): Uint8Array {
  return Buffer.from(`dstack-sealed-env-v1:${rootEpoch}:${appEpoch}`);
}

function sealLegacy(plaintext: Uint8Array, publicKey: Uint8Array): Envelope {
  const [ephemeral, iv] = [randomBytes(32), randomBytes(IV_BYTES)];
  const cipher = createCipheriv('aes-256-gcm', sharedSecret(ephemeral, publicKey), iv);
  const ciphertext = Buffer.concat([iv, cipher.update(plaintext), cipher.final(), cipher.getAuthTag()]);
  return { epochs: null, enc: x25519PublicKey(ephemeral), ciphertext };
}

function openLegacy(enc: Uint8Array, ciphertext: Uint8Array, secret: Uint8Array): Uint8Array | null {
  // X25519 ignores the top bit, and this format does not authenticate `enc`. No sender sets it.
  if ((enc[31] ?? 0) > 0x7f) return null;
  const decipher = createDecipheriv('aes-256-gcm', sharedSecret(secret, enc), ciphertext.subarray(0, IV_BYTES));
  decipher.setAuthTag(ciphertext.subarray(-TAG_BYTES));
  return Buffer.concat([decipher.update(ciphertext.subarray(IV_BYTES, -TAG_BYTES)), decipher.final()]);
}

/** OpenSSL refuses points of small order, whose shared secret is zero. */
function sharedSecret(secret: Uint8Array, peer: Uint8Array): Uint8Array {
  const key = { kty: 'OKP', crv: 'X25519', x: Buffer.from(peer).toString('base64url') };
  return diffieHellman({
    privateKey: rawPrivateKey('X25519', secret),
    publicKey: createPublicKey({ key, format: 'jwk' }),
  });
}
