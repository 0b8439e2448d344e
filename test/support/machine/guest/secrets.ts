// How the boot flow opens sealed files and hands their values on (notes/guest-agent.md section 14, notes/epochs.md section
// 13). It shares no code with the product, so that a mistake there cannot hide behind the same one here.
import {
  createCipheriv,
  createDecipheriv,
  createHmac,
  createPrivateKey,
  createPublicKey,
  diffieHellman,
  generateKeyPairSync,
} from 'node:crypto';
import type { Epochs } from './kms.ts';

const PKCS8_X25519 = Buffer.from('302e020100300506032b656e04220420', 'hex');
const SPKI_X25519 = Buffer.from('302a300506032b656e032100', 'hex');
const NONE = Buffer.alloc(0);

type Part = Uint8Array | string;
const joined = (...parts: readonly Part[]): Buffer => Buffer.concat(parts.map((part) => Buffer.from(part)));

function x25519(secret: Buffer, peer: Buffer): { readonly shared: Buffer; readonly own: Buffer } {
  const privateKey = createPrivateKey({ key: joined(PKCS8_X25519, secret), format: 'der', type: 'pkcs8' });
  const publicKey = createPublicKey({ key: joined(SPKI_X25519, peer), format: 'der', type: 'spki' });
  const own = createPublicKey(privateKey).export({ format: 'der', type: 'spki' }).subarray(-32);
  return { shared: diffieHellman({ privateKey, publicKey }), own };
}

function aesGcm(key: Buffer, nonce: Buffer, sealed: Buffer): Buffer {
  const cipher = createDecipheriv('aes-256-gcm', key, nonce).setAuthTag(sealed.subarray(-16));
  return joined(cipher.update(sealed.subarray(0, -16)), cipher.final());
}

export function openEncryptedEnv(key: Buffer, file: Buffer): Buffer {
  try {
    return aesGcm(x25519(key, file.subarray(0, 32)).shared, file.subarray(32, 44), file.subarray(44));
  } catch (cause) {
    throw new Error('Failed to decrypt env file', { cause });
  }
}

/** LabeledExtract and LabeledExpand of RFC 9180 section 4, for at most one block of output. */
function labelled(suite: Buffer) {
  const hmac = (key: Buffer, ...parts: readonly Part[]): Buffer =>
    createHmac('sha256', key)
      .update(joined(...parts))
      .digest();
  return {
    extract: (salt: Buffer, label: string, input: Part): Buffer => hmac(salt, 'HPKE-v1', suite, label, input),
    expand: (key: Buffer, label: string, info: Buffer, length: number): Buffer =>
      hmac(key, Buffer.of(0, length), 'HPKE-v1', suite, label, info, Buffer.of(1)).subarray(0, length),
  };
}

function keyAndNonce(key: Buffer, enc: Buffer, { root_epoch, app_epoch }: Epochs): [Buffer, Buffer] {
  const { shared, own } = x25519(key, enc);
  const kem = labelled(joined('KEM', Buffer.of(0, 0x20)));
  const agreed = kem.expand(kem.extract(NONE, 'eae_prk', shared), 'shared_secret', joined(enc, own), 32);
  const { extract, expand } = labelled(joined('HPKE', Buffer.of(0, 0x20, 0, 1, 0, 2)));
  const info = `dstack-sealed-env-v1:${root_epoch}:${app_epoch}`;
  const context = joined(Buffer.of(0), extract(NONE, 'psk_id_hash', ''), extract(NONE, 'info_hash', info));
  const secret = extract(agreed, 'secret', '');
  return [expand(secret, 'key', context, 32), expand(secret, 'base_nonce', context, 12)];
}

export interface SealedEnv extends Epochs {
  readonly version: number;
  readonly enc: string;
  readonly ciphertext: string;
}

export function openSealedEnv(key: Buffer, sealed: SealedEnv): Buffer {
  if (sealed.version !== 1) throw new Error('unknown version of .sealed-env');
  return aesGcm(
    ...keyAndNonce(key, Buffer.from(sealed.enc, 'base64'), sealed),
    Buffer.from(sealed.ciphertext, 'base64'),
  );
}

/** @param key the receiver's secret key, with which the sender's is not needed */
export function sealEnv(key: Buffer, epochs: Epochs, plaintext: Buffer): SealedEnv {
  const enc = generateKeyPairSync('x25519').publicKey.export({ format: 'der', type: 'spki' }).subarray(-32);
  const cipher = createCipheriv('aes-256-gcm', ...keyAndNonce(key, enc, epochs));
  const ciphertext = joined(cipher.update(plaintext), cipher.final(), cipher.getAuthTag());
  return { version: 1, ...epochs, enc: enc.toString('base64'), ciphertext: ciphertext.toString('base64') };
}

/** Other names are dropped without a word. */
export function allowedValues(plaintext: Buffer, allowed: readonly string[]): Record<string, string> {
  const { env } = JSON.parse(plaintext.toString()) as { env: { key: string; value: string }[] };
  return Object.fromEntries(env.filter(({ key }) => allowed.includes(key)).map(({ key, value }) => [key, value]));
}

/** As on a real guest, a backslash is not escaped, and systemd does not read `\n` as a line break. */
export function environmentFile(values: Readonly<Record<string, string>>): string {
  const lines = Object.entries(values).map(([name, value]) => {
    const escaped = value.replaceAll(/["$`]/g, String.raw`\$&`).replaceAll('\n', String.raw`\n`);
    return /[ \t\n|&;<>()$`\\"']/.test(value) ? `${name}="${escaped}"\n` : `${name}=${escaped}\n`;
  });
  return lines.toSorted().join('');
}
