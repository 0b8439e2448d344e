// How a share travels from its holder to an attested KMS (spec/backup.md section 3).
import { taggedReportData } from '../../lib/crypto/report-data.ts';
import { invalidArgument } from '../../lib/errors/service-error.ts';
import { ageDecrypt, ageEncrypt, type AgeKey } from './age.ts';
import { type BackupHeader, MAX_ENCRYPTED_SHARE } from './backup-file.ts';
import { shareLength } from './seal.ts';

export const CHALLENGE_BYTES = 32;

export interface ShareMessage {
  readonly share: Uint8Array;
  /** Name for the certificate of the KMS. It is encrypted with the share, so that only a holder can choose it. */
  readonly domain: string;
}

/** @throws ServiceError INVALID_ARGUMENT */
export function restoreReportData(challenge: Uint8Array, recipient: string): Uint8Array {
  if (challenge.length !== CHALLENGE_BYTES) throw invalidArgument(`challenge must be ${CHALLENGE_BYTES} bytes`);
  return taggedReportData('dstack-kms-restore-v1', Buffer.concat([challenge, Buffer.from(recipient)]));
}

export function encryptShare(recipient: string, { share, domain }: ShareMessage): Promise<string> {
  return ageEncrypt(recipient, Buffer.concat([share, Buffer.from(domain)]));
}

/** @throws ServiceError INVALID_ARGUMENT */
export async function decryptShare(key: AgeKey, encrypted: string, backup: BackupHeader): Promise<ShareMessage> {
  const plaintext = encrypted.length > MAX_ENCRYPTED_SHARE ? null : await ageDecrypt(key, encrypted);
  if (plaintext === null)
    throw invalidArgument('the share was damaged in transit, or encrypted for another KMS process: send it again');
  const length = shareLength(backup);
  return { share: plaintext.slice(0, length), domain: Buffer.from(plaintext.subarray(length)).toString() };
}
