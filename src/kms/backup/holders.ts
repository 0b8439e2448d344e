import { ConfigError } from '../../lib/errors/config-error.ts';
import { ageEncrypt } from './age.ts';

export interface Holder {
  readonly name: string;
  /** age public key: `age1…`, or `age1pq1…` for the post-quantum hybrid. */
  readonly recipient: string;
}

/** Who can recover the root keys: any `threshold` of the holders together. */
export interface BackupPolicy {
  readonly threshold: number;
  readonly holders: readonly Holder[];
}

/**
 * Encrypts to every holder, so that a mistyped key is found at start and not at the first backup.
 * @throws ConfigError CONFIG_INVALID
 */
export async function checkHolders(policy: BackupPolicy | null): Promise<void> {
  for (const { name, recipient } of policy?.holders ?? [])
    await ageEncrypt(recipient, new Uint8Array(1)).catch(() => {
      throw new ConfigError(
        'CONFIG_INVALID',
        `core.backup.holders: the recipient of ${name} is not a valid age public key: compare it with the output of age-keygen -y`,
      );
    });
}
