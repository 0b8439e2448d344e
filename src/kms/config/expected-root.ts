import { hex, readHex } from '../../lib/encoding/hex.ts';

const HASH_BYTES = 32;
const KEY_BYTES = 33;

/** A secp256k1 root public key or a chain hash, as lower-case hex. @throws FormatError */
export function readExpectedRoot(text: string): string {
  return hex(readHex(text, readHex(text).length === HASH_BYTES ? HASH_BYTES : KEY_BYTES));
}

export function isChainHash(expectedRoot: string): boolean {
  return expectedRoot.length === 2 * HASH_BYTES;
}
