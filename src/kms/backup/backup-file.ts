// The stored format of a backup (spec/backup.md section 1).
import { sha256 } from '../../lib/crypto/sha256.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { JsonFields } from '../../lib/encoding/json-fields.ts';
import { readJson } from '../../lib/encoding/json.ts';
import { FormatError } from '../../lib/errors/format-error.ts';
import type { BackupPolicy, Holder } from './holders.ts';

const FORMAT = 'dstack-kms-backup';
/** The one that is written. In version 1 a share does not name its backup. */
export const BACKUP_VERSION = 2;
export const MAX_BACKUP_BYTES = 1024 * 1024;
export const MAX_BACKUP_EPOCHS = 1024;
/** Characters of an armored age file with one share; about 2,400 for a hybrid key. */
export const MAX_ENCRYPTED_SHARE = 4096;
const MAX_HOLDERS = 16;
/** The end of the year 9999. */
const MAX_TIME = 253_402_300_799;

export interface HolderEntry extends Holder {
  /** An armored age file for `recipient`. */
  readonly share: string;
  /** SHA-256 of its plaintext. */
  readonly shareHash: string;
}

/** The public part. Bytes are in lower-case hex. */
export interface BackupHeader extends BackupPolicy {
  readonly version: 1 | typeof BACKUP_VERSION;
  /** Unix seconds, by the clock of the KMS. */
  readonly createdAt: number;
  /** By epoch, from 0 on. */
  readonly roots: readonly { readonly caPubkey: string; readonly k256Pubkey: string }[];
  readonly holders: readonly HolderEntry[];
}

export interface Backup extends BackupHeader {
  readonly ciphertext: string;
  /** The record of served epochs, JSON as text: see `readState`. */
  readonly served?: string;
  /** One by each of `roots`. */
  readonly signatures: readonly { readonly k256: string }[];
}

export function writeBackup(backup: Backup): string {
  return `${JSON.stringify({ format: FORMAT, ...backup }, null, 2)}\n`;
}

/** What the cipher and the signatures authenticate. It does not change when the file is reformatted. */
export function headerBytes({ version, createdAt, threshold, roots, holders }: BackupHeader): Uint8Array {
  return Buffer.from(
    JSON.stringify([
      FORMAT,
      version,
      createdAt,
      threshold,
      roots.map(({ caPubkey, k256Pubkey }) => [caPubkey, k256Pubkey]),
      holders.map(({ name, recipient, share, shareHash }) => [name, recipient, share, shareHash]),
    ]),
  );
}

/**
 * Each share names its backup by the header without the shares. A holder decrypts a share on request, and must
 * be able to tell that it was not copied from the file of another KMS. Empty in version 1.
 */
export function shareContext({
  version,
  createdAt,
  threshold,
  roots,
  holders,
}: Omit<BackupHeader, 'holders'> & BackupPolicy): Uint8Array {
  if (version === 1) return new Uint8Array();
  const blank = holders.map(({ name, recipient }) => ({ name, recipient, share: '', shareHash: '' }));
  return sha256(headerBytes({ version, createdAt, threshold, roots, holders: blank }));
}

/** Checks the form only: see `verifyBackup`. @throws FormatError */
export function readBackup(input: Uint8Array | string): Backup {
  if (input.length > MAX_BACKUP_BYTES) throw new FormatError(`is larger than ${MAX_BACKUP_BYTES} bytes`);
  const file = new JsonFields(readJson(input), 'is damaged', (detail) => new FormatError(detail));
  if (file.value('format') !== FORMAT) throw new FormatError('is not a KMS backup');
  const version = file.integer('version', 0xffff);
  if (version !== 1 && version !== BACKUP_VERSION)
    throw new FormatError(`has format version ${version}; this release reads versions 1 and ${BACKUP_VERSION}`);
  const roots = file.objects('roots', MAX_BACKUP_EPOCHS).map((root) => ({
    caPubkey: hex(root.hex('caPubkey', 91)),
    k256Pubkey: hex(root.hex('k256Pubkey', 33)),
  }));
  if (roots.length === 0) throw file.refusal('roots', 'is empty');
  const holders = file.objects('holders', MAX_HOLDERS).map((holder) => ({
    name: boundedText(holder, 'name', 64),
    recipient: boundedText(holder, 'recipient', 2048),
    share: boundedText(holder, 'share', MAX_ENCRYPTED_SHARE),
    shareHash: hex(holder.hex('shareHash', 32)),
  }));
  const threshold = file.integer('threshold', holders.length);
  if (threshold < 2) throw file.refusal('threshold', 'is less than 2');
  const signatures = file.objects('signatures', roots.length).map((entry) => ({ k256: hex(entry.hex('k256', 65)) }));
  if (signatures.length < roots.length) throw file.refusal('signatures', 'lacks that of a root');
  // One key of the temporary CA, two of each epoch, and the tag.
  const ciphertext = hex(file.hex('ciphertext', 32 + 64 * roots.length + 16));
  const createdAt = file.integer('createdAt', MAX_TIME);
  const served = file.optionalString('served');
  return { version, createdAt, threshold, roots, holders, ciphertext, ...(served !== null && { served }), signatures };
}

function boundedText(fields: JsonFields, key: string, max: number): string {
  const text = fields.string(key);
  if (text === '' || text.length > max) throw fields.refusal(key, `must have 1 to ${max} characters`);
  return text;
}
