// A pin in `core.expected_root` is a root's secp256k1 public key, or its chain hash, which covers its CA key too.
import { hex } from '../../lib/encoding/hex.ts';
import { hashesOf, type PublicRoots } from './keyring.ts';

/** True when one of `pins` names one of `roots`, which are those from epoch 0 on. */
export function isPinned(roots: readonly PublicRoots[], pins: readonly string[]): boolean {
  const hashes = hashesOf(roots);
  return roots.some(
    ({ k256 }, epoch) => pins.includes(hex(k256.publicKey)) || pins.includes(hashes.hashAt(epoch) ?? ''),
  );
}
