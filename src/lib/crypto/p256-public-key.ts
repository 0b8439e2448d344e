import { createPublicKey, type KeyObject, verify } from 'node:crypto';

export type EcdsaEncoding = 'der' | 'ieee-p1363';
export type EcdsaHash = 'sha256' | 'sha384';

/** A signature as received: an ECDSA-Sig-Value in DER (RFC 3279 section 2.2.3), or r‖s of 64 bytes (IEEE P1363). */
export interface EcdsaSignature {
  readonly bytes: Uint8Array;
  readonly encoding: EcdsaEncoding;
}

/**
 * A P-256 public key for verifying ECDSA signatures (FIPS 186-5). `asymmetricKeyType` and `asymmetricKeyDetails` mean
 * the same as on a KeyObject.
 */
export class P256PublicKey {
  readonly asymmetricKeyType = 'ec';
  readonly asymmetricKeyDetails = { namedCurve: 'prime256v1' } as const;
  /** x‖y, 64 bytes. */
  readonly coordinates: Uint8Array;
  readonly #key: KeyObject;

  private constructor(coordinates: Uint8Array, key: KeyObject) {
    this.coordinates = coordinates;
    this.#key = key;
  }

  /** @param coordinates x‖y @returns null unless they are 64 bytes and a point of the curve */
  static from(coordinates: Uint8Array): P256PublicKey | null {
    if (coordinates.length !== 64) return null;
    try {
      // On this curve, a JWK is imported in half the time of DER.
      const key = createPublicKey({ key: p256Jwk(coordinates), format: 'jwk' });
      return new P256PublicKey(new Uint8Array(coordinates), key);
    } catch {
      return null;
    }
  }

  /** Returns false for anything but a valid signature, also for a malformed one. */
  verify(hash: EcdsaHash, message: Uint8Array, { bytes, encoding }: EcdsaSignature): boolean {
    return verify(hash, message, { key: this.#key, dsaEncoding: encoding }, bytes);
  }
}

/** JWK (RFC 7518 section 6.2.1) of x‖y, 64 bytes. */
export function p256Jwk(coordinates: Uint8Array): {
  readonly kty: string;
  readonly crv: string;
  readonly x: string;
  readonly y: string;
} {
  return { kty: 'EC', crv: 'P-256', x: base64url(coordinates.subarray(0, 32)), y: base64url(coordinates.subarray(32)) };
}

/** Encodes the bytes in place, so that a private value is not copied first. */
export function base64url(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('base64url');
}
