import { type KeyObject, sign } from 'node:crypto';
import { promisify } from 'node:util';

/** ECDSA of a P-384 key over SHA-384 of `bytes`, r‖s of 96 bytes; on a thread of the pool, as P-384 is slow. */
export function es384(bytes: Uint8Array, key: KeyObject): Promise<Uint8Array> {
  return promisify(sign)('sha384', bytes, { key, dsaEncoding: 'ieee-p1363' });
}
