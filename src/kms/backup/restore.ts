import type { EvidenceOptions } from '../../attestation/evidence/evidence-source.js';
import { encodeAttestation } from '../../attestation/wire/decode.js';
import { readOrThrow } from '../../lib/errors/format-error.js';
import { invalidArgument, ServiceError } from '../../lib/errors/service-error.js';
import type { Log } from '../../lib/log/log.js';
import { checkDomain } from '../roots/domain.js';
import { type AgeKey, generateAgeKey } from './age.js';
import { authorizeRestore, type RestoreRules } from './authorize-restore.js';
import { readBackup } from './backup-file.js';
import type { BackupPolicy } from './holders.js';
import { type BackedUpKeys, holderOfShare, openBackup } from './seal.js';
import { decryptShare, restoreReportData } from './share-transport.js';
import { backupId, verifyBackup } from './signatures.js';

/** Reached only with backups that someone forged with a leaked root. */
const MAX_SHARES = 256;

export interface RestoreOptions extends RestoreRules {
  /** null when backups, and so restores, are off. */
  readonly backup: BackupPolicy | null;
  readonly expectedRoots: readonly string[] | null;
  /** The configured name of this KMS; "" to take it from the last holder. */
  readonly domain: string;
  readonly onboarding: {
    /** null while the KMS has no keys. */
    readonly made: object | null;
    restore(keys: BackedUpKeys, from: { readonly backupId: string; readonly domain: string }): Promise<void>;
  };
  readonly log: Log;
}

export interface RestoreProgress {
  /** Names of those whose shares of this backup have arrived. */
  readonly holders: string[];
  /** Names of those who sent a share of another backup. */
  readonly otherHolders: string[];
  readonly restored: boolean;
}

interface HeldShare {
  readonly backupId: string;
  readonly name: string;
  readonly share: Uint8Array;
}

/**
 * Collects shares in memory until a backup opens (spec/backup.md section 3). Onboard has no authentication, so nothing
 * is kept of a request unless the pinned root has signed the hash of its share.
 */
export class Restore {
  readonly #options: RestoreOptions;
  #key: Promise<AgeKey> | null = null;
  /** By recipient: a holder can replace their own share, and nobody else's. */
  readonly #shares = new Map<string, HeldShare>();
  #turn: Promise<unknown> = Promise.resolve();

  constructor(options: RestoreOptions) {
    this.#options = options;
  }

  /** The key to encrypt shares to, with fresh evidence for it. @throws ServiceError, EvidenceSourceError */
  async attestedKey(
    challenge: Uint8Array,
    options?: EvidenceOptions,
  ): Promise<{ readonly recipient: string; readonly attestation: Uint8Array }> {
    this.#assertOpen();
    const { recipient } = await this.#ownKey();
    const attestation = await this.#options.evidence.attest(restoreReportData(challenge, recipient), options);
    return { recipient, attestation: encodeAttestation(attestation) };
  }

  /** @param file text of the backup. @throws ServiceError, KeyStoreError; as `authorizeRestore` */
  async submit(file: string, encryptedShare: string): Promise<RestoreProgress> {
    const { expectedRoots, onboarding, log } = this.#options;
    this.#assertOpen();
    const refuse = (reason: string): Error => invalidArgument(`the backup ${reason}`);
    const backup = readOrThrow(() => readBackup(file), refuse);
    readOrThrow(() => verifyBackup(backup, expectedRoots ?? []), refuse);
    const { share, domain: requested } = await decryptShare(await this.#ownKey(), encryptedShare, backup);
    const holder = holderOfShare(backup, share);
    if (holder === undefined) throw invalidArgument('the share is damaged, or belongs to another backup');
    const domain = checkDomain(this.#options.domain || requested);
    await authorizeRestore(backup, this.#options);

    return this.#inTurn(async () => {
      this.#assertOpen();
      const id = backupId(backup);
      const all = this.#hold(holder.recipient, { backupId: id, name: holder.name, share });
      const held = all.filter((entry) => entry.backupId === id);
      const holders = held.map(({ name }) => name);
      log.warn({ backupId: id, holders }, `restore: ${held.length} of ${backup.threshold} shares have arrived`);
      const restored = held.length >= backup.threshold;
      if (restored) {
        await onboarding.restore(
          await openBackup(
            backup,
            held.map((entry) => entry.share),
          ),
          { backupId: id, domain },
        );
        this.#shares.clear();
        this.#key = null;
      }
      return { holders, otherHolders: all.filter((entry) => entry.backupId !== id).map(({ name }) => name), restored };
    });
  }

  #assertOpen(): void {
    const { backup, expectedRoots, authorizer, onboarding } = this.#options;
    if (onboarding.made !== null) throw invalidArgument('this KMS already has root keys');
    if (backup === null) throw invalidArgument('restore is off: the configuration of this KMS has no core.backup');
    if (expectedRoots === null) throw invalidArgument('restore needs core.expected_root, to verify the backup');
    if (authorizer.development) throw invalidArgument('a development policy would give restored keys to any machine');
  }

  #ownKey(): Promise<AgeKey> {
    return (this.#key ??= generateAgeKey());
  }

  #hold(recipient: string, share: HeldShare): readonly HeldShare[] {
    if (this.#shares.size >= MAX_SHARES && !this.#shares.has(recipient))
      throw new ServiceError('RESOURCE_EXHAUSTED', `shares of ${MAX_SHARES} holders have arrived: restart the KMS`);
    return [...this.#shares.set(recipient, share).values()];
  }

  #inTurn<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#turn.then(work);
    this.#turn = result.catch(() => undefined);
    return result;
  }
}
