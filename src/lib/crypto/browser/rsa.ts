// RSA signature verification (RFC 8017) for browsers, whose own works on promises only. It handles public data, so its
// running time may depend on them.
import { equalBytes } from '../../encoding/bytes.ts';

export interface RsaKey {
  readonly n: bigint;
  readonly e: bigint;
}

export interface RsaHash {
  /** DER of DigestInfo up to the digest (RFC 8017 section 9.2, note 1). */
  readonly digestInfo: Uint8Array;
  readonly digest: (message: Uint8Array) => Uint8Array;
}

const TRAILER = 0xbc;

/** RSASSA-PKCS1-v1_5 (RFC 8017 section 8.2.2): the only valid encoding is made and compared. */
export function verifyPkcs1(key: RsaKey, hash: RsaHash, message: Uint8Array, signature: Uint8Array): boolean {
  const encoded = recover(key, signature);
  if (encoded === null) return false;
  const end = Uint8Array.of(0, ...hash.digestInfo, ...hash.digest(message));
  const expected = new Uint8Array(encoded.length).fill(0xff);
  expected.set([0, 1]);
  expected.set(end, encoded.length - end.length);
  return equalBytes(encoded, expected);
}

/** RSASSA-PSS (RFC 8017 sections 8.1.2 and 9.1.2) with MGF1 over the same hash. */
export function verifyPss(
  key: RsaKey,
  { digest }: RsaHash,
  message: Uint8Array,
  signature: Uint8Array,
  saltLength: number,
): boolean {
  const recovered = recover(key, signature);
  if (recovered === null) return false;
  const bits = bitLength(key.n) - 1;
  const length = Math.ceil(bits / 8);
  if (recovered.length > length && recovered[0] !== 0) return false;
  const encoded = recovered.subarray(recovered.length - length);

  const hashed = digest(message);
  const dataLength = length - hashed.length - 1;
  const h = encoded.subarray(dataLength, dataLength + hashed.length);
  const unused = 8 * length - bits;
  const first = encoded[0] ?? 0xff;
  if (encoded.at(-1) !== TRAILER || first >> (8 - unused) !== 0) return false;

  const mask = mgf1(digest, h, dataLength);
  const data = encoded.subarray(0, dataLength).map((byte, i) => byte ^ (mask[i] ?? 0));
  data[0] = (data[0] ?? 0) & (0xff >> unused);
  const saltAt = dataLength - saltLength;
  if (data[saltAt - 1] !== 1 || data.subarray(0, saltAt - 1).some((byte) => byte !== 0)) return false;
  return equalBytes(h, digest(Uint8Array.of(...new Uint8Array(8), ...hashed, ...data.subarray(saltAt))));
}

/** The encoded message, as long as the modulus; null for a signature of another length or not below the modulus. */
function recover({ n, e }: RsaKey, signature: Uint8Array): Uint8Array | null {
  const length = Math.ceil(bitLength(n) / 8);
  const s = toBigInt(signature);
  return signature.length !== length || s >= n ? null : toBytes(power(s, e, n), length);
}

function mgf1(digest: RsaHash['digest'], seed: Uint8Array, length: number): Uint8Array {
  const blocks: number[] = [];
  for (let counter = 0; blocks.length < length; counter++)
    blocks.push(...digest(Uint8Array.of(...seed, 0, 0, 0, counter)));
  return Uint8Array.from(blocks.slice(0, length));
}

function power(base: bigint, exponent: bigint, modulus: bigint): bigint {
  let result = 1n;
  for (let square = base, rest = exponent; rest > 0n; rest >>= 1n, square = (square * square) % modulus)
    if ((rest & 1n) === 1n) result = (result * square) % modulus;
  return result;
}

export function bitLength(value: bigint): number {
  return value === 0n ? 0 : value.toString(2).length;
}

export function toBigInt(bytes: Uint8Array): bigint {
  return bytes.reduce((value, byte) => (value << 8n) | BigInt(byte), 0n);
}

function toBytes(value: bigint, length: number): Uint8Array {
  const bytes = new Uint8Array(length);
  for (let at = length - 1, rest = value; at >= 0; at--, rest >>= 8n) bytes[at] = Number(rest & 0xffn);
  return bytes;
}
