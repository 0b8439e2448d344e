// A pin names only a root's CA, and bundles and sealing keys are signed by its secp256k1 key. The KMS's TLS certificate
// lists both, so the CA vouches for that key, and whoever steals the TLS key cannot name another (notes/kms.md section 5).
import { sha256 } from '../crypto/sha256.ts';
import { VerificationError } from '../errors/verification-error.ts';

export interface ListedRoot {
  /** See `caName`. */
  readonly ca: Uint8Array;
  /** secp256k1, 33 bytes. */
  readonly signer: Uint8Array;
  /** True once a root from after its leak is current. */
  readonly isLeaked: boolean;
}

const CA_BYTES = 16;
const ENTRY_BYTES = CA_BYTES + 33 + 1;

/** Short, so that a thousand roots fit into a handshake. @param spki of a root CA */
export function caName(spki: Uint8Array): Uint8Array {
  return sha256(spki).subarray(0, CA_BYTES);
}

/** @param roots from epoch 0 on */
export function encodeRootList(roots: readonly ListedRoot[]): Uint8Array {
  return Buffer.concat(roots.flatMap(({ ca, signer, isLeaked }) => [ca, signer, Uint8Array.of(isLeaked ? 1 : 0)]));
}

/** @throws VerificationError EXTENSION_MALFORMED */
export function decodeRootList(bytes: Uint8Array): readonly ListedRoot[] {
  if (bytes.length === 0 || bytes.length % ENTRY_BYTES !== 0)
    throw new VerificationError('EXTENSION_MALFORMED', `a list of roots of ${bytes.length} bytes`);
  return Array.from({ length: bytes.length / ENTRY_BYTES }, (_, epoch) => {
    const entry = bytes.subarray(epoch * ENTRY_BYTES, (epoch + 1) * ENTRY_BYTES);
    return { ca: entry.subarray(0, CA_BYTES), signer: entry.subarray(CA_BYTES, -1), isLeaked: entry.at(-1) !== 0 };
  });
}
