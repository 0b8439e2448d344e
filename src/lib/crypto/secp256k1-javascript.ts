import { createHmac } from 'node:crypto';
import { secp256k1 } from '@noble/curves/secp256k1.js';
import { bytesToNumberBE, concatBytes, createHmacDrbg } from '@noble/curves/utils.js';

/** The functions used of the native binding; `recid` is 0 to 3. */
export interface Secp256k1 {
  privateKeyVerify(scalar: Uint8Array): boolean;
  publicKeyCreate(scalar: Uint8Array, compressed: boolean): Uint8Array;
  publicKeyVerify(publicKey: Uint8Array): boolean;
  ecdsaSign(digest: Uint8Array, scalar: Uint8Array): { readonly signature: Uint8Array; readonly recid: number };
  ecdsaVerify(signature: Uint8Array, digest: Uint8Array, publicKey: Uint8Array): boolean;
  ecdsaRecover(signature: Uint8Array, recid: number, digest: Uint8Array, compressed: boolean): Uint8Array;
}

const { Point, Signature, utils } = secp256k1;
const { Fn } = Point;

/** Gives the same bytes as the binding, but not in constant time. */
export const JAVASCRIPT_SECP256K1: Secp256k1 = {
  privateKeyVerify: (scalar) => utils.isValidSecretKey(scalar),
  publicKeyCreate: (scalar, compressed) => secp256k1.getPublicKey(scalar, compressed),
  publicKeyVerify: (publicKey) => utils.isValidPublicKey(publicKey),
  ecdsaSign,
  ecdsaVerify(signature, digest, publicKey) {
    // The binding throws for an r or s that is not below n, where `verify` would answer false.
    Signature.fromBytes(signature);
    return secp256k1.verify(signature, digest, publicKey, { prehash: false });
  },
  ecdsaRecover: (signature, recid, digest, compressed) =>
    Signature.fromBytes(signature).addRecoveryBit(recid).recoverPublicKey(digest).toBytes(compressed),
};

type Signed = ReturnType<Secp256k1['ecdsaSign']>;

const hmac = (key: Uint8Array, message: Uint8Array): Uint8Array<ArrayBuffer> =>
  createHmac('sha256', key).update(message).digest();

/**
 * The library's `sign` reduces the digest modulo n before it derives the nonce, and the binding does not. Their signatures
 * would differ for a digest such as ff…ff, which a caller of the agent may choose.
 */
function ecdsaSign(digest: Uint8Array, scalar: Uint8Array): Signed {
  return createHmacDrbg<Signed>(
    32,
    32,
    hmac,
  )(concatBytes(scalar, digest), (candidate) => {
    const nonce = bytesToNumberBE(candidate);
    if (!Fn.isValidNot0(nonce)) return undefined;
    const { x, y } = Point.BASE.multiply(nonce).toAffine();
    const r = Fn.create(x);
    const s = Fn.mul(Fn.inv(nonce), bytesToNumberBE(digest) + r * bytesToNumberBE(scalar));
    if (r === 0n || s === 0n) return undefined;
    const isHigh = s > Fn.ORDER / 2n;
    return {
      signature: new Signature(r, isHigh ? Fn.neg(s) : s).toBytes(),
      recid: (x === r ? 0 : 2) | (Number(y & 1n) ^ Number(isHigh)),
    };
  });
}
