import { getHashes, hash } from 'node:crypto';
import { keccak_256 } from '@noble/hashes/sha3.js';

let isInOpenSsl: boolean | undefined;

/** Keccak-256 as Ethereum uses it. OpenSSL has it from 3.2 on, and is several times as fast as JavaScript. */
export function keccak256(message: Uint8Array): Uint8Array {
  isInOpenSsl ??= getHashes().includes('keccak-256');
  return isInOpenSsl ? hash('keccak-256', message, 'buffer') : keccak_256(message);
}
