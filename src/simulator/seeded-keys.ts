import {
  createECDH,
  createHash,
  createHmac,
  createPrivateKey,
  createPublicKey,
  hkdfSync,
  type KeyObject,
} from 'node:crypto';
import { p256, p384 } from '@noble/curves/nist.js';
import { bytesToNumberBE, createHmacDrbg } from '@noble/curves/utils.js';
import { hex } from '../lib/encoding/hex.ts';

/** Length of every development seed, in bytes. */
const SEED_LENGTH = 32;

const CURVES = {
  p256: { ecdsa: p256, jwk: 'P-256', openssl: 'prime256v1', hash: 'sha256', width: 32 },
  p384: { ecdsa: p384, jwk: 'P-384', openssl: 'secp384r1', hash: 'sha384', width: 48 },
} as const;

export type SeededCurve = keyof typeof CURVES;

/** A development key pair that is the same in every process with the same seed. */
export interface SeededKey {
  readonly curve: SeededCurve;
  /** For fast signatures that may differ from run to run. */
  readonly privateKey: KeyObject;
  readonly publicKey: KeyObject;
  /** SubjectPublicKeyInfo, DER. */
  readonly spki: Uint8Array;
  /** x‖y: 64 bytes on P-256, 96 on P-384. */
  readonly point: Uint8Array;
  /**
   * Deterministic ECDSA (RFC 6979) over SHA-256 (P-256) or SHA-384 (P-384) of `message`, as r‖s (64 or 96 bytes) or as
   * DER.
   */
  sign(message: Uint8Array, encoding?: 'raw' | 'der'): Uint8Array;
}

/**
 * `length` bytes that depend only on the seed and on `label`: HKDF-SHA512 (RFC 5869) with this project's own domain
 * separation, so that no other tool derives the same keys from the same seed.
 * @throws TypeError unless `seed` is 32 bytes
 */
export function seededBytes(seed: Uint8Array, label: string, length: number): Uint8Array {
  if (!(seed instanceof Uint8Array) || seed.length !== SEED_LENGTH)
    throw new TypeError(`development seed must be ${SEED_LENGTH} bytes`);
  return new Uint8Array(hkdfSync('sha512', seed, 'dstack-node development platform v1', label, length));
}

/**
 * The key pair of `label` on `curve`. To get the scalar, 16 more seeded bytes than the group order has are reduced
 * modulo n - 1, plus one (FIPS 186-5 appendix A.2.1).
 * @throws TypeError unless `seed` is 32 bytes
 */
export function seededKey(seed: Uint8Array, curve: SeededCurve, label: string): SeededKey {
  const { ecdsa, jwk, width } = CURVES[curve];
  const wide = BigInt(`0x${hex(seededBytes(seed, `${curve}:${label}`, width + 16))}`);
  const scalar = (wide % (ecdsa.Point.CURVE().n - 1n)) + 1n;
  const secret = Buffer.from(scalar.toString(16).padStart(width * 2, '0'), 'hex');
  const point = pointOf(curve, secret);
  const part = (bytes: Uint8Array): string => Buffer.from(bytes).toString('base64url');
  const privateKey = createPrivateKey({
    format: 'jwk',
    key: { kty: 'EC', crv: jwk, d: part(secret), x: part(point.subarray(0, width)), y: part(point.subarray(width)) },
  });
  const publicKey = createPublicKey(privateKey);
  return {
    curve,
    privateKey,
    publicKey,
    spki: new Uint8Array(publicKey.export({ type: 'spki', format: 'der' })),
    point,
    sign: (message, encoding = 'raw') => sign(curve, scalar, message, encoding === 'raw' ? 'compact' : 'der'),
  };
}

function pointOf(curve: SeededCurve, scalar: Uint8Array): Uint8Array {
  const ecdh = createECDH(CURVES[curve].openssl);
  ecdh.setPrivateKey(scalar);
  return Uint8Array.from(ecdh.getPublicKey().subarray(1));
}

/** RFC 6979, which Node does not offer. The library's own `sign` multiplies in JavaScript, at three times the cost. */
function sign(curve: SeededCurve, secret: bigint, message: Uint8Array, format: 'compact' | 'der'): Uint8Array {
  const { ecdsa, hash, width } = CURVES[curve];
  const { Fn } = ecdsa.Point;
  const digest = Fn.create(bytesToNumberBE(createHash(hash).update(message).digest()));
  const hmac = (key: Uint8Array, data: Uint8Array): Buffer<ArrayBuffer> => createHmac(hash, key).update(data).digest();
  const draw = createHmacDrbg<Uint8Array>(width, width, hmac);
  const seed = Buffer.concat([Fn.toBytes(secret), Fn.toBytes(digest)]);
  const nonce = draw(seed, (bytes) => (Fn.isValidNot0(bytesToNumberBE(bytes)) ? bytes : undefined));
  const r = Fn.create(bytesToNumberBE(pointOf(curve, nonce).subarray(0, width)));
  return new ecdsa.Signature(r, Fn.div(Fn.add(digest, Fn.mul(r, secret)), bytesToNumberBE(nonce))).toBytes(format);
}
