// workstation.json in a backup: the files that control a fleet, encrypted for the holders (spec/backup.md section 4).
import { createCipheriv, createDecipheriv, randomBytes } from 'node:crypto';
import { gunzipSync, gzipSync } from 'node:zlib';
import { z } from 'zod';
import { ageDecrypt, ageEncrypt, type AgeKey } from '../../../kms/backup/age.ts';
import type { BackupPolicy } from '../../../kms/backup/holders.ts';
import { sha256 } from '../../../lib/crypto/sha256.ts';
import { readJson } from '../../../lib/encoding/json.ts';
import { WORKSTATION_FILE } from '../../shared/fleet-folder/paths.ts';
import { refused } from '../run.ts';

const CIPHER = 'aes-256-gcm';
/** Each key encrypts one message. */
const NONCE = new Uint8Array(12);
const TAG_BYTES = 16;
const POINT_BYTES = 33;
const MAX_PLAIN_BYTES = 64 * 1024 * 1024;
/** Begins every share, so that no holder can be made to hand out a share of the root keys in its place. */
const SHARE_LABEL = Buffer.from('dstack-workstation-share-v1');

const holderName = z.string().min(1).max(64);
export const workstationSchema = z.object({
  threshold: z.int().min(2).max(16),
  /** The names of the machines whose files it has. */
  machines: z.array(z.string().max(64)),
  holders: z.array(z.object({ name: holderName, recipient: z.string(), share: z.string().max(4096) })).max(16),
  ciphertext: z.base64(),
});
/** Below the fleet's folder, without a step upwards. */
const savedPath = z.string().refine((path) => path.split(/[/\\]/).every((part) => !['', '.', '..'].includes(part)));
const filesSchema = z.array(z.object({ path: savedPath, mode: z.int(), content: z.base64() }));

export type WorkstationFile = z.infer<typeof workstationSchema>;
export type SavedFile = z.infer<typeof filesSchema>[number];

/** Encrypts the files under a new key, splits that key into shares, and encrypts one share for each holder. */
export async function sealWorkstation(
  files: readonly SavedFile[],
  machines: readonly string[],
  { threshold, holders }: BackupPolicy,
): Promise<WorkstationFile> {
  const { split } = await import('shamir-secret-sharing');
  // The library refuses a Buffer.
  const key = Uint8Array.from(randomBytes(32));
  const cipher = createCipheriv(CIPHER, key, NONCE);
  const sealed = Buffer.concat([cipher.update(gzipSync(JSON.stringify(files))), cipher.final(), cipher.getAuthTag()]);
  const ciphertext = sealed.toString('base64');
  const shares = (await split(key, holders.length, threshold)).map((points) =>
    Buffer.concat([sharePrefix({ ciphertext }), points]),
  );
  const entries = holders.map(async ({ name, recipient }, index) => ({
    name,
    recipient,
    share: await ageEncrypt(recipient, shares[index] ?? new Uint8Array()),
  }));
  const file = { threshold, machines: [...machines], holders: await Promise.all(entries), ciphertext };
  // A file that does not open must fail now, while the workstation still exists.
  await openWorkstation(file, shares.slice(0, threshold));
  return file;
}

/** The first bytes of every share of this file: the label, and the hash of the ciphertext. */
function sharePrefix({ ciphertext }: Pick<WorkstationFile, 'ciphertext'>): Buffer {
  return Buffer.concat([SHARE_LABEL, sha256(Buffer.from(ciphertext))]);
}

/**
 * True if the share has the right length, and begins with the label and the hash of this file's ciphertext. Only
 * decrypting the file shows whether the rest is right.
 */
export function isShareOf(file: WorkstationFile, share: Uint8Array): boolean {
  const start = sharePrefix(file);
  return share.length === start.length + POINT_BYTES && start.equals(share.subarray(0, start.length));
}

/** Decrypts the share of the holder who has this key. Returns null if no holder has it. @throws CommandError REFUSED */
export async function shareFor(
  file: WorkstationFile,
  key: AgeKey,
): Promise<{ readonly name: string; readonly share: Uint8Array } | null> {
  const holder = file.holders.find(({ recipient }) => recipient === key.recipient);
  if (holder === undefined) return null;
  const share = await ageDecrypt(key, holder.share);
  if (share !== null && isShareOf(file, share)) return { name: holder.name, share };
  throw refused(
    `${WORKSTATION_FILE} is damaged or forged: the share that it holds for ${holder.name} cannot be decrypted, or does not match the file's contents. Use another copy of the backup`,
  );
}

/**
 * Combines the holders' shares into the key, and decrypts the saved files.
 * @throws CommandError REFUSED if the shares do not open the file
 */
export async function openWorkstation(file: WorkstationFile, shares: readonly Uint8Array[]): Promise<SavedFile[]> {
  const { combine } = await import('shamir-secret-sharing');
  try {
    const key = await combine(shares.map((share) => Uint8Array.from(share.subarray(-POINT_BYTES))));
    const sealed = Buffer.from(file.ciphertext, 'base64');
    const decipher = createDecipheriv(CIPHER, key, NONCE, { authTagLength: TAG_BYTES });
    decipher.setAuthTag(sealed.subarray(-TAG_BYTES));
    const packed = Buffer.concat([decipher.update(sealed.subarray(0, -TAG_BYTES)), decipher.final()]);
    return filesSchema.parse(readJson(gunzipSync(packed, { maxOutputLength: MAX_PLAIN_BYTES })));
  } catch {
    throw refused(`these shares do not open ${WORKSTATION_FILE}: a share or that file is damaged`);
  }
}
