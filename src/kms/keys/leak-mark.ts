// The leak record of a root. A root that is made after a leak says so in its secp256k1 private key (spec/key-release.md
// section 7). In a file or in the policy, the record could come too late, or be lost to a rollback or a restore.
import { timingSafeEqual } from 'node:crypto';
import { sha256 } from '../../lib/crypto/sha256.ts';

const LABEL = Buffer.from('dstack-root-after-leak-v1');
/** 192 random bits remain, which is more than the 128-bit strength of the curve. */
const RANDOM_BYTES = 24;

/** Puts the leak record into a new 32-byte private key, by replacing its last 8 bytes with a checksum of the others. */
export function withLeakMark(scalar: Uint8Array): Uint8Array {
  const marked = Uint8Array.from(scalar);
  marked.set(sha256(LABEL, scalar.subarray(0, RANDOM_BYTES)).subarray(RANDOM_BYTES), RANDOM_BYTES);
  return marked;
}

/** True if the private key ends with the checksum of `withLeakMark`, and so belongs to a root made after a leak. */
export function hasLeakMark(scalar: Uint8Array): boolean {
  return timingSafeEqual(withLeakMark(scalar), scalar);
}
