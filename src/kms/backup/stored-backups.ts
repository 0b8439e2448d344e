import { createHmac } from 'node:crypto';
import { oneAtATime } from '../../lib/async/one-at-a-time.ts';
import { perObject } from '../../lib/async/per-object.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { readOrThrow } from '../../lib/errors/format-error.ts';
import { invalidArgument } from '../../lib/errors/service-error.ts';
import type { Log } from '../../lib/log/log.ts';
import type { Keyring } from '../keys/keyring.ts';
import { canonicalText } from '../replicas/shared-settings.ts';
import { readBackup } from './backup-file.ts';
import { hashesIn, readState } from './backup-state.ts';
import type { BackupPolicy } from './holders.ts';
import { backupId, verifyBackup } from './signatures.ts';

export interface StoredBackupsOptions {
  /** null when backups are off. */
  readonly policy: BackupPolicy | null;
  readonly keyring: () => Keyring;
  /** The receipts that `save` got before this start. */
  readonly saved: readonly string[];
  readonly save: (receipts: readonly string[]) => Promise<void>;
  readonly log: Log;
}

/**
 * Knows which roots are in a backup that an administrator has confirmed as stored (spec/replicas.md section 3). Only a
 * holder of a root can make its receipt, so a receipt may come from any connection.
 */
export class StoredBackups {
  readonly #options: StoredBackupsOptions;
  readonly #known: Set<string>;
  readonly #alone = oneAtATime();
  #isSaved = true;
  /** By epoch. */
  readonly #receiptsOf = perObject((keyring: Keyring) =>
    keyring.epochs.map(({ k256 }, epoch) =>
      createHmac('sha256', k256.scalar)
        .update(`dstack-kms-backup-stored-v1:${keyring.hashAt(epoch)}${canonicalText(this.#options.policy)}`)
        .digest('hex'),
    ),
  );

  constructor(options: StoredBackupsOptions) {
    this.#options = options;
    this.#known = new Set(options.saved);
  }

  /** The newest held root that is in a stored backup for the configured holders; -1 for none. */
  get epoch(): number {
    return this.#receipts.findLastIndex((receipt) => this.#known.has(receipt));
  }

  /** The receipt of `epoch`, hex; "" for none. */
  get receipt(): string {
    return this.#receipts[this.epoch] ?? '';
  }

  /**
   * Checks a backup file, and changes nothing. `learn` takes the receipt.
   * @throws ServiceError INVALID_ARGUMENT
   */
  examine(text: string): { readonly id: string; readonly latestRootEpoch: number; readonly receipt: string } {
    const { policy, keyring } = this.#options;
    const refuse = (reason: string): Error => invalidArgument(`the backup ${reason}`);
    const backup = readOrThrow(() => readBackup(text), refuse);
    const hashes = hashesIn(backup);
    // A pending root in it may be missing here, or have been replaced.
    const latestRootEpoch = backup.roots.findLastIndex((_, epoch) => hashes.hashAt(epoch) === keyring().hashAt(epoch));
    const receipt = this.#receipts[latestRootEpoch];
    if (receipt === undefined) throw refuse('has no root of this KMS');
    readOrThrow(() => verifyBackup(backup, null), refuse);
    if (readState(backup).isStripped) throw refuse('has lost its record of served epochs');
    if (!hasHolders(backup, policy))
      throw refuse('is not for the holders and the threshold in core.backup of this KMS');
    return { id: backupId(backup), latestRootEpoch, receipt };
  }

  /** Ignores a receipt of other roots or holders. Never rejects: a backup matters most when the disk is full. */
  learn(receipt: string): Promise<void> {
    const epoch = this.#receipts.indexOf(receipt);
    if (epoch > this.epoch) {
      // The earlier ones still count when a pending root is discarded.
      for (const each of this.#receipts.slice(0, epoch + 1)) this.#known.add(each);
      this.#isSaved = false;
    }
    return this.#alone(async () => {
      if (this.#isSaved) return;
      this.#isSaved = true;
      await this.#options.save([...this.#known]).catch((error: unknown) => {
        this.#isSaved = false;
        this.#options.log.warn({ error: messageChain(error) }, 'a restart would forget that a backup is stored');
      });
    });
  }

  get #receipts(): readonly string[] {
    return this.#receiptsOf(this.#options.keyring());
  }
}

export function hasHolders({ threshold, holders }: BackupPolicy, wanted: BackupPolicy | null): boolean {
  const named = holders.map(({ name, recipient }) => ({ name, recipient }));
  return canonicalText({ threshold, holders: named }) === canonicalText(wanted);
}
