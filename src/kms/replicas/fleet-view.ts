import { withTimeLimit } from '../../lib/async/time-limit.js';
import { invalidArgument } from '../../lib/errors/service-error.js';
import { gauge, type Metric } from '../../lib/metrics/metric.js';
import type { CurrentRoot } from '../app-authorizer.js';
import type { BackupPolicy } from '../backup/holders.js';
import { StoredBackups, type StoredBackupsOptions } from '../backup/stored-backups.js';
import type { Keyring } from '../keyring.js';
import type { SeenRevision } from '../policy/seen-revision.js';
import type { Problem } from '../readiness/readiness.js';
import { ReplicaWatch, type ReplicaWatchOptions } from './replica-watch.js';
import { type Settings, settingsDigest } from './settings-digest.js';

/** Milliseconds for which a status waits for the policy and the peers. It matters most when they are down. */
const STATUS_PATIENCE_MS = { policy: 2_000, peers: 1_000 };
const OLD_HOLDERS = 'core.backup has changed since this KMS started: restart it';

export interface FleetViewOptions extends StoredBackupsOptions, Omit<ReplicaWatchOptions, 'own' | 'learn'> {
  readonly settings: Settings;
  /** "" where it is unknown. Never rejects. */
  readonly policyDigest: () => Promise<string>;
  readonly seenRevision: Pick<SeenRevision, 'highest' | 'isRefusing'>;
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
  /** Kept from the last look, since anybody may ask for readiness. */
  #hasOldHolders = false;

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

  /** Never rejects. */
  look(): Promise<void> {
    this.#readHolders();
    return this.peers.look();
  }

  /** The fields of Admin.GetStatus that need keys. */
  async status() {
    const [policyDigest] = await Promise.all([
      withTimeLimit(this.#options.policyDigest(), STATUS_PATIENCE_MS.policy, () => ''),
      withTimeLimit(this.look(), STATUS_PATIENCE_MS.peers, () => undefined),
    ]);
    const keyring = this.#options.keyring();
    const hashAt = (epoch: number): Uint8Array => Buffer.from(keyring.hashAt(epoch) ?? '', 'hex');
    const { highest, isRefusing } = this.#options.seenRevision;
    return {
      policyDigest,
      ...(highest.number > 0 && { policyRevision: { ...highest, isRefusing } }),
      rootEpoch: keyring.currentEpoch,
      heldRootHashes: keyring.epochs.map((_, epoch) => hashAt(epoch)),
      backedUpHash: hashAt(this.#backedUp),
      peers: this.peers.comparisons,
    };
  }

  /** For every report of the root epochs. */
  get backupNotes(): readonly string[] {
    const { epochs, currentEpoch } = this.#options.keyring();
    const newest = epochs.length - 1;
    const isSaved = this.#backedUp === newest;
    const matters = newest > currentEpoch || (!isSaved && this.#options.policy !== null);
    return matters ? [`Root epoch ${newest} is in ${isSaved ? 'a' : 'no'} backup that was confirmed as stored.`] : [];
  }

  /**
   * Why a backup of `keyring` may not protect the fleet. A peer proves nothing, so it cannot prevent the backup.
   * @throws ServiceError INVALID_ARGUMENT when the shares would go to replaced holders
   */
  async judgeBackup(keyring: Keyring, policy: BackupPolicy): Promise<Record<'problems' | 'warnings', string[]>> {
    await this.look();
    if (this.#hasOldHolders) throw invalidArgument(`no backup is made, since ${OLD_HOLDERS}`);
    return {
      problems: this.peers.backupProblems(keyring.epochs, policy),
      warnings: this.peers.silent.map((url) => `${url} gives no answer, so its roots and holders were not compared`),
    };
  }

  /** @param text of a backup file. @throws ServiceError */
  async confirmBackup(text: string, peer: string): Promise<void> {
    const { id, latestRootEpoch, receipt } = this.#backups.examine(text);
    if (this.#readHolders()) throw invalidArgument(`the backup does not count, since ${OLD_HOLDERS}`);
    await this.#options.record({ event: 'acknowledge', peer, backupId: id, latestRootEpoch });
    await this.#backups.learn(receipt);
  }

  backupWarning(): Problem | null {
    const { keyring, registry } = this.#options;
    const wanted = Math.max(keyring().currentEpoch, keyring().newestRegistered(registry()));
    if (this.#backedUp >= wanted) return null;
    const cause = this.#hasOldHolders ? `${OLD_HOLDERS}, and` : `none is confirmed for root epoch ${wanted}:`;
    return {
      status: 'warning',
      reason: "a root is in no stored backup for today's holders",
      detail: `${cause} run \`dstack kms backup --output <file>\``,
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

  get #backedUp(): number {
    return this.#hasOldHolders ? -1 : this.#backups.epoch;
  }

  #readHolders(): boolean {
    return (this.#hasOldHolders = this.#options.needRestart().some((key) => `${key}.`.startsWith('core.backup.')));
  }
}
