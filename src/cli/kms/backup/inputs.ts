import { allowChecksWithoutBinding } from '../../../lib/crypto/secp256k1-choice.ts';
import { decodeText } from '../../../lib/encoding/text.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import { readOrThrow } from '../../../lib/errors/format-error.ts';
import { ageDecrypt, type AgeKey, readAgeKey } from '../../../kms/backup/age.ts';
import { type Backup, readBackup } from '../../../kms/backup/backup-file.ts';
import { readState } from '../../../kms/backup/backup-state.ts';
import { holderOfShare, namesBackup } from '../../../kms/backup/seal.ts';
import { verifyBackup } from '../../../kms/backup/signatures.ts';
import { loadNative } from '../../../native/loader.ts';
import { type CommandIo, readInput } from '../../command-io.ts';

const MAX_IDENTITY_BYTES = 64 * 1024;

/** @param root the one it must be of; null for any. @throws CommandError REFUSED */
export async function intactBackup(content: Uint8Array | string, name: string, root: string | null): Promise<Backup> {
  await allowChecksWithoutBinding();
  return readOrThrow(
    () => {
      const backup = readBackup(content);
      verifyBackup(backup, null);
      if (root !== null) verifyBackup(backup, [root]);
      return backup;
    },
    (reason) => new CommandError('REFUSED', `${name} ${reason}`),
  );
}

/** What is wrong with a backup whose keys can still be restored; null for a whole one. */
export function strippedRecord(backup: Backup, name: string): string | null {
  if (readState(backup).isStripped !== true) return null;
  return `${name} has lost its record of served epochs, without which a restored KMS accepts retired app epochs: use another holder's copy`;
}

export function warnOfFirstFormat({ version }: Backup, io: CommandIo): void {
  if (version !== 1) return;
  io.err(
    'warning: this backup has format 1, whose shares do not name their backup. If your key also has a share of another KMS, ' +
      'this file may contain that one. Make a new backup as soon as a KMS has these roots',
  );
}

/** Decrypts the share of the first key in the identity file that has one. @throws CommandError, VerifyInputError */
export async function ownShare(
  backup: Backup,
  identityFile: string,
  io: CommandIo,
): Promise<{ readonly name: string; readonly share: Uint8Array }> {
  for (const key of await readIdentities(identityFile, io)) {
    const holder = backup.holders.find(({ recipient }) => recipient === key.recipient);
    if (holder === undefined) continue;
    const share = await ageDecrypt(key, holder.share);
    if (share !== null && !namesBackup(share, backup))
      throw new CommandError(
        'REFUSED',
        `the share of ${holder.name} was copied into this file from another backup: send it to nobody, and tell the other holders`,
      );
    if (share === null || holderOfShare(backup, share) !== holder)
      throw new CommandError('REFUSED', `the share of ${holder.name} is damaged`);
    return { name: holder.name, share };
  }
  const names = backup.holders.map(({ name }) => name).join(', ');
  throw new CommandError('REFUSED', `the backup has no share for your key: its holders are ${names}`);
}

/** @throws CommandError USAGE, VerifyInputError */
export async function readIdentities(path: string, io: CommandIo): Promise<readonly AgeKey[]> {
  if (/AGE-SECRET-KEY-(PQ-)?1/i.test(path)) throw new CommandError('USAGE', '--identity takes a file, not the key');
  const unusable = (reason: string): Error =>
    new CommandError('USAGE', `${path === '-' ? 'standard input' : path} ${reason}`);
  forbidCoreFiles(io);
  const bytes = await readInput(path, io);
  if (bytes.length > MAX_IDENTITY_BYTES) throw unusable(`is larger than ${MAX_IDENTITY_BYTES} bytes`);
  if (/^(age-encryption\.org|-----BEGIN AGE)/.test(Buffer.from(bytes).toString('latin1')))
    throw unusable('is encrypted: pipe the output of age --decrypt into --identity -');
  const lines = readOrThrow(() => decodeText(bytes), unusable).split(/\r\n|[\r\n]/);
  const keys: AgeKey[] = [];
  for (const [at, line] of lines.map((text) => text.trim()).entries()) {
    if (line === '' || line.startsWith('#')) continue;
    const key = await readAgeKey(line);
    if (key === null) throw unusable(`has no valid age secret key (AGE-SECRET-KEY-…) in line ${at + 1}`);
    keys.push(key);
  }
  if (keys.length === 0) throw unusable('has no age secret key');
  return keys;
}

function forbidCoreFiles(io: CommandIo): void {
  try {
    loadNative().forbidDumps();
  } catch {
    io.err('warning: without the native addon, a core file of this process would hold your key');
  }
}
