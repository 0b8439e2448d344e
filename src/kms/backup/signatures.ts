import { KeyMaterialError } from '../../lib/crypto/key-error.ts';
import { recoverSecp256k1 } from '../../lib/crypto/secp256k1.ts';
import { sha256 } from '../../lib/crypto/sha256.ts';
import { type K256Key, messageDigest, signMessage } from '../../lib/crypto/sign-message.ts';
import { hex, readHex } from '../../lib/encoding/hex.ts';
import { orNull } from '../../lib/errors/base.ts';
import { FormatError } from '../../lib/errors/format-error.ts';
import { type Backup, headerBytes } from './backup-file.ts';
import { hashesIn, readState } from './backup-state.ts';

const PREFIX = 'dstack-kms-backup-v1';
const NO_APP = new Uint8Array();

type Unsigned = Omit<Backup, 'signatures'>;

/** Names a backup, and covers all of it but the signatures. Hex. */
export function backupId(backup: Unsigned): string {
  return hex(sha256(headerBytes(backup), readHex(backup.ciphertext)));
}

/** Every root signs, since a pin may name any epoch. */
export function signBackup(backup: Unsigned, roots: readonly K256Key[]): Backup {
  const id = readHex(backupId(backup));
  return { ...backup, signatures: roots.map((key) => ({ k256: hex(signMessage(key, PREFIX, NO_APP, id)) })) };
}

/**
 * @param pinned secp256k1 root public keys or chain hashes, one of whose roots must have signed. With null every
 *   signature is verified, which finds damage but not forgery.
 * @throws FormatError
 */
export function verifyBackup(backup: Backup, pinned: readonly string[] | null): void {
  const roots = backup.roots.map(({ k256Pubkey }) => k256Pubkey);
  const hashes = hashesIn(backup);
  const mustSign = (root: string, epoch: number): boolean =>
    pinned?.some((pin) => pin === root || pin === hashes.hashAt(epoch)) ?? true;
  if (pinned !== null && !roots.some(mustSign))
    throw new FormatError(`is of root ${roots.at(-1)}, not of ${pinned.join(' or ')}`);
  const digest = messageDigest(PREFIX, NO_APP, readHex(backupId(backup)));
  for (const [epoch, root] of roots.entries())
    if (mustSign(root, epoch) && signerOf(backup.signatures[epoch]?.k256 ?? '', digest) !== root)
      throw new FormatError(`is damaged or forged: the signature of root epoch ${epoch} does not verify`);
  readState(backup);
}

function signerOf(signature: string, digest: Uint8Array): string | null {
  return orNull(KeyMaterialError, () => hex(recoverSecp256k1(readHex(signature), digest)));
}
