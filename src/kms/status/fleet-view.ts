import { withTimeLimit } from '../../lib/async/time-limit.ts';
import { invalidArgument } from '../../lib/errors/service-error.ts';
import { diagnosed } from '../../lib/errors/diagnostic.ts';
import type { Log } from '../../lib/log/log.ts';
import { gauge, type Metric } from '../../lib/metrics/metric.ts';
import type { CurrentRoot } from '../authorization/app-authorizer.ts';
import type { BackupPolicy } from '../backup/holders.ts';
import { StoredBackups, type StoredBackupsOptions } from '../backup/stored-backups.ts';
import type { Keyring } from '../keys/keyring.ts';
import type { SeenRevision } from '../policy/seen-revision.ts';
import type { Problem } from '../health/readiness.ts';
import type { Peer } from '../replicas/peer.ts';
import { ReplicaWatch } from './replica-watch.ts';
import { type Settings, settingsDigest } from '../replicas/settings-digest.ts';

/** A status waits only this many milliseconds for the policy and the peers, since it is needed most when they are down. */
const STATUS_PATIENCE_MS = { policy: 2_000, peers: 1_000 };
const OLD_HOLDERS = 'core.backup has changed since this KMS started';

export interface FleetViewOptions extends StoredBackupsOptions {
  readonly peers: readonly Peer[];
  /** Milliseconds, never going back. */
  readonly now: () => number;
  readonly log: Log;
  readonly settings: Settings;
  /** "" where it is unknown. Never rejects. */
  readonly policyDigest: () => Promise<string>;
  readonly seenRevision: Pick<SeenRevision, 'highest' | 'isRefusing' | 'ofService'>;
  /** The last answer of the policy. */
  readonly registry: () => CurrentRoot | undefined;
  /** Reads the configuration, and names the keys that have changed since the start. */
  readonly needRestart: () => readonly string[];
  /** Writes a signed audit record. */
  readonly record: (act: object) => Promise<void>;
}

/** The fleet as one serving KMS sees it: how its peers differ, and whether its roots are backed up. */
export class FleetView {
  readonly peers: ReplicaWatch;
  readonly settingsDigest: Uint8Array;
  readonly #options: FleetViewOptions;
  readonly #backups: StoredBackups;
  /** True if `core.backup` has been edited since the start. It is kept, so that a readiness probe reads no file. */
  #hasBackupSettingChanged = false;

  constructor(options: FleetViewOptions) {
    const { settings, policyDigest, keyring } = options;
    this.#options = options;
    this.settingsDigest = settingsDigest(settings);
    this.#backups = new StoredBackups(options);
    this.peers = new ReplicaWatch({
      ...options,
      own: async () => ({ settings, policyDigest: await policyDigest(), roots: keyring().epochs }),
      learn: (receipt) => this.#backups.learn(receipt),
    });
  }

  get backupReceipt(): string {
    return this.#backups.receipt;
  }

  /** Reads the configuration again, and compares this KMS with its peers. Never rejects. */
  look(): Promise<void> {
    this.#noteBackupSettingChange();
    return this.peers.look();
  }

  /**
   * Returns the fields of Admin.GetStatus that only a KMS with root keys has. It waits only briefly for the policy and
   * the peers. A late policy gives an empty digest, and for a late peer the previous comparison is shown.
   */
  async status() {
    const [policyDigest] = await Promise.all([
      withTimeLimit(this.#options.policyDigest(), STATUS_PATIENCE_MS.policy, () => ''),
      withTimeLimit(this.look(), STATUS_PATIENCE_MS.peers, () => undefined),
    ]);
    const keyring = this.#options.keyring();
    const hashAt = (epoch: number): Uint8Array => Buffer.from(keyring.hashAt(epoch) ?? '', 'hex');
    const { highest, isRefusing, ofService } = this.#options.seenRevision;
    return {
      policyDigest,
      ...(highest.number > 0 && { policyRevision: { ...highest, isRefusing } }),
      serviceRevisions: [...ofService],
      rootEpoch: keyring.currentEpoch,
      heldRootHashes: keyring.epochs.map((_, epoch) => hashAt(epoch)),
      backedUpHash: hashAt(this.#lastBackedUpEpoch),
      peers: this.peers.comparisons,
    };
  }

  /**
   * Returns a sentence that says whether the newest root is in a confirmed backup. There is a sentence only if that
   * root is not active yet, or if backups are configured and none has that root.
   */
  get backupNotes(): readonly string[] {
    const { epochs, currentEpoch } = this.#options.keyring();
    const newest = epochs.length - 1;
    const isSaved = this.#lastBackedUpEpoch === newest;
    const isPending = newest > currentEpoch;
    const isBackupMissing = !isSaved && this.#options.policy !== null;
    if (!isPending && !isBackupMissing) return [];
    if (this.#hasBackupSettingChanged)
      return [diagnosed(`Earlier backups no longer count, since ${OLD_HOLDERS}`, 'BACKUP_SETTING_CHANGED')];
    return [`Root epoch ${newest} is in ${isSaved ? 'a' : 'no'} backup that was confirmed as stored.`];
  }

  /**
   * Compares this KMS with its peers, and lists the reasons why a backup of `keyring` may not protect the fleet. These
   * reasons do not prevent the backup, because the peers' answers are not authenticated.
   * @throws ServiceError INVALID_ARGUMENT if `core.backup` has been edited since the start, because the shares would go
   *   to the previous holders
   */
  async judgeBackup(keyring: Keyring, policy: BackupPolicy): Promise<Record<'problems' | 'warnings', string[]>> {
    await this.look();
    if (this.#hasBackupSettingChanged)
      throw invalidArgument(diagnosed(`no backup is made, since ${OLD_HOLDERS}`, 'BACKUP_SETTING_CHANGED'));
    return {
      problems: this.peers.backupProblems(keyring.epochs, policy),
      warnings: this.peers.unreachable.map(
        (url) => `${url} gives no answer, so its roots and backup holders were not compared`,
      ),
    };
  }

  /**
   * Records that an administrator has stored the backup file with this text.
   * @param adminAddress the address of the administrator, for the audit log
   * @throws ServiceError
   */
  async confirmBackup(text: string, adminAddress: string): Promise<void> {
    const { id, latestRootEpoch, receipt } = this.#backups.examine(text);
    this.#noteBackupSettingChange();
    if (this.#hasBackupSettingChanged)
      throw invalidArgument(
        diagnosed(
          `the backup is for the previous holders and threshold, since ${OLD_HOLDERS}`,
          'BACKUP_SETTING_CHANGED',
        ),
      );
    await this.#options.record({ event: 'acknowledge', peer: adminAddress, backupId: id, latestRootEpoch });
    await this.#backups.learn(receipt);
  }

  /** Warns while the current or the newest registered root is in no confirmed backup. */
  backupWarning(): Problem | null {
    const { keyring, registry } = this.#options;
    const epochToBackUp = Math.max(keyring().currentEpoch, keyring().newestRegistered(registry()));
    if (this.#lastBackedUpEpoch >= epochToBackUp) return null;
    return {
      status: 'warning',
      reason: 'a root is in no stored backup for the holders that are configured now',
      detail: this.#hasBackupSettingChanged
        ? diagnosed(OLD_HOLDERS, 'BACKUP_SETTING_CHANGED')
        : diagnosed(`no backup is confirmed for root epoch ${epochToBackUp}`, 'BACKUP_MISSING'),
    };
  }

  metrics(): readonly Metric[] {
    return [
      ...this.peers.metrics(),
      gauge(
        'dstack_kms_roots_backed_up',
        '1 when the registered roots are in a backup that was confirmed as stored. Missing without core.backup.',
        this.#options.policy && Number(this.backupWarning() === null),
      ),
    ];
  }

  /**
   * The newest root epoch that is in a confirmed backup. It is -1 if there is no such backup, or if `core.backup` has
   * been edited since the start.
   */
  get #lastBackedUpEpoch(): number {
    return this.#hasBackupSettingChanged ? -1 : this.#backups.epoch;
  }

  /** Reads the configuration again, and notes whether `core.backup` differs from what this KMS started with. */
  #noteBackupSettingChange(): void {
    const changedKeys = this.#options.needRestart();
    this.#hasBackupSettingChanged = changedKeys.some((key) => key === 'core.backup' || key.startsWith('core.backup.'));
  }
}
