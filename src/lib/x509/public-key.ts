import { createPublicKey, type KeyObject } from 'node:crypto';
import { P256PublicKey } from '../crypto/p256-public-key.ts';
import { algorithmOid, bitStringBytes, children, DerError, expectTag, readDer, TAG } from '../encoding/der.ts';
import { orNull } from '../errors/base.ts';
import { VerificationError } from '../errors/verification-error.ts';
import type { VerifyingKey } from './verifying-key.ts';

interface Curve {
  /**
   * SubjectPublicKeyInfo (RFC 5480) of an uncompressed point on the named curve, up to its coordinates. DER allows one
   * encoding only, so all such keys begin with these bytes.
   */
  readonly prefix: Buffer;
  /** Bytes per coordinate. */
  readonly size: number;
  /** null when the point is not on the curve. */
  readonly import: (coordinates: Uint8Array, spki: Uint8Array) => VerifyingKey | null;
}

const P256: Curve = {
  prefix: Buffer.from('3059301306072a8648ce3d020106082a8648ce3d03010703420004', 'hex'),
  size: 32,
  import: P256PublicKey.from,
};

const P384: Curve = {
  prefix: Buffer.from('3076301006072a8648ce3d020106052b8104002203620004', 'hex'),
  size: 48,
  import: importP384,
};

const RSA_ENCRYPTION = '1.2.840.113549.1.1.1';
/** Bits of the modulus. The cost of verifying grows with its square, and no TEE vendor uses a larger key. */
const RSA_BITS = { least: 2048, most: 4096 } as const;
const RSA_EXPONENT = 65_537n;

/**
 * Imports a SubjectPublicKeyInfo (DER): P-256, P-384, or RSA of 2048 to 4096 bits with exponent 65537 (RFC 8017
 * appendix A.1). A point must be uncompressed (RFC 5480). OpenSSL gets only bytes that were checked here.
 * @throws VerificationError PUBLIC_KEY_UNSUPPORTED for any other key, or a point that is not on the curve
 */
export function importSpki(spki: Uint8Array): VerifyingKey {
  const curve = [P256, P384].find(
    ({ prefix, size }) => spki.length === prefix.length + 2 * size && prefix.equals(spki.subarray(0, prefix.length)),
  );
  if (curve === undefined) {
    if (isRsa(spki)) return importRsaSpki(spki);
    throw unsupported('it is not an uncompressed point on P-256 or P-384');
  }
  const key = curve.import(spki.subarray(curve.prefix.length), spki);
  if (key === null) throw unsupported('its point is not on the curve');
  return key;
}

/**
 * Imports DER and not a JWK: for a JWK, OpenSSL also multiplies the point by the order of the group. That takes as long
 * as most of a verification and proves nothing on a curve of prime order, where every point but infinity has that
 * order. Infinity has no uncompressed form.
 */
function importP384(_coordinates: Uint8Array, spki: Uint8Array): KeyObject | null {
  try {
    return createPublicKey({ key: Buffer.from(spki), format: 'der', type: 'spki' });
  } catch {
    return null;
  }
}

/** Undecodable input gives false too. */
function isRsa(spki: Uint8Array): boolean {
  return orNull(DerError, () => algorithmOid(children(readDer(spki, TAG.sequence), 2)[0])) === RSA_ENCRYPTION;
}

function importRsaSpki(spki: Uint8Array): KeyObject {
  const key = rsaKey(spki);
  const { modulusLength = 0, publicExponent } = key.asymmetricKeyDetails ?? {};
  if (modulusLength < RSA_BITS.least || modulusLength > RSA_BITS.most)
    throw unsupported(`an RSA modulus of ${modulusLength} bits, not ${RSA_BITS.least} to ${RSA_BITS.most}`);
  if (publicExponent !== RSA_EXPONENT) throw unsupported('an RSA exponent other than 65537');
  return key;
}

/** Imports a JWK, so that OpenSSL gets only the two numbers decoded here. */
function rsaKey(spki: Uint8Array): KeyObject {
  try {
    const [, key] = children(readDer(spki, TAG.sequence), 2);
    const [modulus, exponent] = children(readDer(bitStringBytes(key), TAG.sequence), 2);
    const n = Buffer.from(unsigned(expectTag(modulus, TAG.integer).value)).toString('base64url');
    const e = Buffer.from(unsigned(expectTag(exponent, TAG.integer).value)).toString('base64url');
    return createPublicKey({ key: { kty: 'RSA', n, e }, format: 'jwk' });
  } catch (cause) {
    throw unsupported('a malformed RSA key', cause);
  }
}

/** Content of a positive INTEGER, its sign octet dropped; at most as long as the largest modulus. */
function unsigned(value: Uint8Array): Uint8Array {
  const first = value[0];
  if (first === undefined || first >= 0x80 || value.length > RSA_BITS.most / 8 + 1)
    throw new DerError('not a positive integer of a usable size');
  return first === 0 ? value.subarray(1) : value;
}

function unsupported(detail: string, cause?: unknown): VerificationError {
  return new VerificationError('PUBLIC_KEY_UNSUPPORTED', `public key cannot be used: ${detail}`, { cause });
}
