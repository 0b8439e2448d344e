// Shamir's scheme turns wrong or missing shares into a wrong secret without an error. So it splits a key for an AEAD, and
// not the roots themselves (spec/backup.md section 1).
import { createCipheriv, createDecipheriv } from 'node:crypto';
import { P256Key } from '../../lib/crypto/p256.ts';
import { sha256 } from '../../lib/crypto/sha256.ts';
import { K256Key } from '../../lib/crypto/sign-message.ts';
import { equalBytes } from '../../lib/encoding/bytes.ts';
import { hex, readHex } from '../../lib/encoding/hex.ts';
import { invalidArgument } from '../../lib/errors/service-error.ts';
import { ageEncrypt } from './age.ts';
import {
  type Backup,
  BACKUP_VERSION,
  type BackupHeader,
  headerBytes,
  type HolderEntry,
  shareContext,
} from './backup-file.ts';
import { type KmsState, readState, writeState } from './backup-state.ts';
import type { BackupPolicy } from './holders.ts';
import { signBackup } from './signatures.ts';

const CIPHER = 'aes-256-gcm';
const KEY_BYTES = 32;
const TAG_BYTES = 16;
/** Each key encrypts one message. */
const NONCE = new Uint8Array(12);
/** One point for each byte of the key, and their x coordinate. */
const POINT_BYTES = KEY_BYTES + 1;

export interface BackedUpKeys {
  readonly tmpCaKey: P256Key;
  /** By epoch, from 0 on. */
  readonly roots: readonly { readonly rootCaKey: P256Key; readonly k256: K256Key }[];
}

/** @param now unix seconds */
export async function sealBackup(
  { tmpCaKey, roots }: BackedUpKeys,
  { threshold, holders }: BackupPolicy,
  { random, now }: { readonly random: (length: number) => Uint8Array; readonly now: number },
  state?: KmsState,
): Promise<Backup> {
  const { split } = await import('shamir-secret-sharing');
  // The library refuses a Buffer.
  const key = Uint8Array.from(random(KEY_BYTES));
  const named = {
    version: BACKUP_VERSION,
    createdAt: Math.floor(now),
    threshold,
    roots: publicKeys(roots),
    holders,
  } as const;
  const written = state && writeState(state, named);
  const context = shareContext(named);
  const shares = (await split(key, holders.length, threshold)).map((points) => Uint8Array.of(...points, ...context));
  const entries = holders.map(async ({ name, recipient }, at): Promise<HolderEntry> => {
    const share = shares[at];
    if (share?.length !== POINT_BYTES + context.length) throw new TypeError('the key was not split as requested');
    return {
      name,
      recipient,
      share: await ageEncrypt(recipient, share, written?.stanzas),
      shareHash: hex(sha256(share)),
    };
  });
  const header = { ...named, holders: await Promise.all(entries) };
  const scalars = [tmpCaKey.scalar, ...roots.flatMap(({ rootCaKey, k256 }) => [rootCaKey.scalar, k256.scalar])];
  const cipher = createCipheriv(CIPHER, key, NONCE).setAAD(headerBytes(header));
  const parts = [...scalars.map((scalar) => cipher.update(scalar)), cipher.final(), cipher.getAuthTag()];
  const backup = signBackup(
    { ...header, ciphertext: hex(Buffer.concat(parts)), ...(written && { served: written.served }) },
    roots.map(({ k256 }) => k256),
  );
  // A backup that does not open must fail now, while the keys still exist.
  await openBackup(backup, shares);
  readState(backup);
  return backup;
}

export function shareLength(backup: BackupHeader): number {
  return POINT_BYTES + shareContext(backup).length;
}

/** False for a share that was made for another backup, also for one of another format version. */
export function namesBackup(share: Uint8Array, backup: BackupHeader): boolean {
  return equalBytes(share.subarray(POINT_BYTES), shareContext(backup));
}

/** undefined if `share` is damaged, or of another backup. */
export function holderOfShare(backup: BackupHeader, share: Uint8Array): HolderEntry | undefined {
  if (!namesBackup(share, backup)) return undefined;
  const hash = hex(sha256(share));
  return backup.holders.find(({ shareHash }) => shareHash === hash);
}

/** @throws ServiceError INVALID_ARGUMENT unless the shares yield the keys that the header names */
export async function openBackup(backup: Backup, shares: readonly Uint8Array[]): Promise<BackedUpKeys> {
  const { combine } = await import('shamir-secret-sharing');
  const keys = await combine(shares.map((share) => Uint8Array.from(share.subarray(0, POINT_BYTES))))
    .then((key) => decrypt(backup, key))
    .catch(() => {
      throw invalidArgument('the shares do not open this backup');
    });
  const isNamed = publicKeys(keys.roots).every(
    ({ caPubkey, k256Pubkey }, epoch) =>
      caPubkey === backup.roots[epoch]?.caPubkey && k256Pubkey === backup.roots[epoch]?.k256Pubkey,
  );
  if (!isNamed) throw invalidArgument('the backup contains other keys than it names');
  return keys;
}

function decrypt(backup: Backup, key: Uint8Array): BackedUpKeys {
  const sealed = readHex(backup.ciphertext);
  const decipher = createDecipheriv(CIPHER, key, NONCE, { authTagLength: TAG_BYTES });
  decipher.setAAD(headerBytes(backup)).setAuthTag(sealed.subarray(-TAG_BYTES));
  const plaintext = decipher.update(sealed.subarray(0, -TAG_BYTES));
  decipher.final();
  const scalar = (at: number): Uint8Array => Uint8Array.from(plaintext.subarray(32 * at, 32 * (at + 1)));
  return {
    tmpCaKey: new P256Key(scalar(0)),
    roots: backup.roots.map((_, epoch) => ({
      rootCaKey: new P256Key(scalar(2 * epoch + 1)),
      k256: new K256Key(scalar(2 * epoch + 2)),
    })),
  };
}

function publicKeys(roots: BackedUpKeys['roots']): BackupHeader['roots'] {
  return roots.map(({ rootCaKey, k256 }) => ({ caPubkey: hex(rootCaKey.spki), k256Pubkey: hex(k256.publicKey) }));
}
