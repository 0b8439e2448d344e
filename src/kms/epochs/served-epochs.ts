// The *record* is what this KMS stores about the epochs that it has served, so that it notices when a policy goes back.
// A root is named in it by its *chain hash*, which covers that root and all earlier ones.
import { isDeepStrictEqual } from 'node:util';
import { oneAtATime } from '../../lib/async/one-at-a-time.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { PolicyError } from '../../lib/errors/policy-error.ts';
import { ServiceError } from '../../lib/errors/service-error.ts';
import type { Keyring } from '../keys/keyring.ts';
import type { AppLeak, AppRecord, PeerLead, ServedRecord } from '../keys/stored-epochs.ts';
import type { Revision } from '../authorization/revision.ts';
import { joinedLeaks, lastLeakedEpoch, NO_LEAK } from './app-leak.ts';
import { describeDamagedRoot, describeRootConflict, describeRootRollback } from './root-advice.ts';

export type AppEntry = readonly [appId: string, record: AppRecord];

export const NOTHING_SERVED: ServedRecord = { rootHashes: [], rootEpoch: 0, appEpochs: new Map() };

/** Port: keeps the record across restarts. */
export interface ServedRecordStore {
  /** The file; null where there is no disk to write to. */
  readonly path: string | null;
  /** Reads `record` at once, and resolves when it is on the disk. */
  save(record: ServedRecord): Promise<void>;
  /** Sets room aside, so that the next `save` succeeds on a full disk. */
  reserve(): Promise<void>;
  release(): Promise<void>;
}

export type HeldHashes = Pick<Keyring, 'hashAt'>;

/** The revisions of this many policies stay on record. A service counts as another policy under each URL that it has had. */
const MAX_POLICIES = 8;

const UNRECORDED =
  "a new epoch cannot be recorded, so its keys are refused: the KMS's operator must make its disk writable";

/** The keys for the root and for the peers' leads in `#unsaved`. Its other keys are application ids. */
const ROOT = '';
const PEERS = 'peers';

/** The epochs that this KMS has served. It never serves earlier ones as current, nor other roots under their numbers. */
export class ServedEpochs {
  readonly store: ServedRecordStore;
  #rootHashes: readonly string[];
  #rootEpoch: number;
  #oldestRootEpoch: number;
  readonly #appEpochs: Map<string, number>;
  readonly #leaks: Map<string, AppLeak>;
  /** Each leak as it was before it last grew, for a rollback. A restart forgets this, which only leaves more versions blocked. */
  readonly #earlierLeaks = new Map<string, AppLeak>();
  #peers: ServedRecord['peers'];
  #policyRevisions: ServedRecord['policyRevisions'];
  readonly #journal: string[];
  /**
   * The changes that are in force but not on the disk yet, each with a symbol of its own. They are kept by subject, so that
   * a failed write for one application does not stop the others.
   */
  readonly #unsaved = new Map<string, symbol>();
  readonly #oneAtATime = oneAtATime();
  #failure: string | null = null;

  constructor(
    { rootHashes, rootEpoch, oldestRootEpoch = rootEpoch, appEpochs, leaks, peers, policyRevisions }: ServedRecord,
    store: ServedRecordStore,
  ) {
    this.store = store;
    this.#rootHashes = rootHashes;
    this.#rootEpoch = rootEpoch;
    this.#oldestRootEpoch = oldestRootEpoch;
    this.#appEpochs = new Map(appEpochs);
    this.#leaks = new Map(leaks);
    this.#peers = peers;
    this.#policyRevisions = policyRevisions;
    this.#journal = [...new Set([...appEpochs.keys(), ...this.#leaks.keys()])];
  }

  get rootEpoch(): number {
    return this.#rootEpoch;
  }

  get oldestRootEpoch(): number {
    return this.#oldestRootEpoch;
  }

  get highestRootEpoch(): number {
    return Math.max(0, this.#rootHashes.length - 1);
  }

  /** The chain hashes up to the highest served root while an earlier one is current again; otherwise none. */
  get hashesAfterRollback(): readonly string[] {
    return this.highestRootEpoch > this.#rootEpoch ? this.#rootHashes : [];
  }

  get appEpochs(): ReadonlyMap<string, number> {
    return this.#appEpochs;
  }

  get leaks(): ReadonlyMap<string, AppLeak> {
    return this.#leaks;
  }

  /**
   * The list of changes that peers read: the ids of the applications on record at the start, and then one id for each
   * change. It only grows.
   */
  get journal(): readonly string[] {
    return this.#journal;
  }

  recordOf(appId: string): AppRecord {
    return { appEpoch: this.#appEpochs.get(appId) ?? 0, leak: this.#leaks.get(appId) };
  }

  /** The error of the last write, while a change is still unsaved and its keys are refused. Otherwise null. */
  get problem(): string | null {
    return this.#unsaved.size === 0 ? null : this.#failure;
  }

  /** Returns a refusal if the roots up to `epoch` are not those that were served under these numbers. Otherwise null. */
  rootConflict(roots: HeldHashes, epoch: number): string | null {
    // A chain hash covers all earlier roots, so one comparison is enough.
    const at = Math.min(epoch, this.#rootHashes.length - 1);
    if (at < 0 || roots.hashAt(at) === this.#rootHashes[at]) return null;
    return describeRootConflict(at);
  }

  /**
   * Describes the first held root that is not the one served under its epoch, or returns null. Only served roots before
   * epoch `newest` are checked, because a fetch can replace the newest held root but no earlier one.
   */
  damage(roots: HeldHashes, newest: number): string | null {
    const served = this.#rootHashes.slice(0, Math.min(this.#rootEpoch + 1, newest));
    const at = served.findIndex((hash, epoch) => roots.hashAt(epoch) !== hash);
    return at === -1 ? null : describeDamagedRoot(at);
  }

  /** Returns a refusal if `epoch` is earlier than the root epoch on record. Otherwise null. */
  rootRollback(roots: Pick<Keyring, 'firstSafeEpoch'>, epoch: number): string | null {
    if (epoch >= this.#rootEpoch) return null;
    const hasLeaked = epoch < roots.firstSafeEpoch();
    return describeRootRollback(this.#rootEpoch, epoch, hasLeaked);
  }

  /**
   * Raises the recorded root epoch, in memory, to one that was served before this KMS kept a record. It does nothing if
   * the record already reaches that epoch, or names other roots.
   */
  adopt(roots: HeldHashes, epoch: number): void {
    if (epoch > this.highestRootEpoch && this.rootConflict(roots, epoch) === null) this.#raiseRoot(roots, epoch);
  }

  /**
   * Records the current root of `keyring` as served, and resolves when that is on the disk. Epoch 0 needs no record.
   * @param oldest the epoch of the oldest root that the policy still uses; missing if the policy has not been asked
   * @throws PolicyError EPOCH_NOT_HELD if the record forbids serving that root; ServiceError NOT_READY
   */
  async rememberRoot(keyring: Keyring, oldest = 0): Promise<void> {
    const { currentEpoch } = keyring;
    const refusal = this.rootRollback(keyring, currentEpoch) ?? this.rootConflict(keyring, currentEpoch);
    if (refusal !== null) throw new PolicyError('EPOCH_NOT_HELD', refusal);
    if (currentEpoch > this.#rootEpoch) this.#raiseRoot(keyring, currentEpoch);
    const hasStayEnded = oldest > this.#oldestRootEpoch;
    if (hasStayEnded) this.#oldestRootEpoch = oldest;
    if (this.#unsaved.has(ROOT)) await this.#save(ROOT);
    // The end of a stay releases no new key, so a failed write refuses nothing. The next write or start records it.
    else if (hasStayEnded) await this.#oneAtATime(() => this.store.save(this.record)).catch(() => undefined);
  }

  /** Records the first root, so that a later start notices if one of its two key files was swapped. @throws what the store throws */
  async rememberFirstRoot(roots: HeldHashes): Promise<void> {
    if (this.#rootHashes.length > 0) return;
    this.#rootHashes = hashesUpTo(roots, 0);
    await this.#oneAtATime(() => this.store.save(this.record));
  }

  /**
   * Raises the records of these applications, and resolves when they are on the disk, after one write at most. No
   * record is lowered.
   * @throws ServiceError NOT_READY
   */
  async rememberApps(roots: HeldHashes, apps: readonly AppEntry[]): Promise<void> {
    for (const [appId, { appEpoch, leak }] of apps) this.#raiseApp(roots, appId, appEpoch, leak);
    // One write saves all changes, so the first unsaved application stands for the rest.
    const unsaved = apps.find(([appId]) => this.#unsaved.has(appId));
    if (unsaved !== undefined) await this.#save(unsaved[0]);
  }

  /**
   * Adds the versions of each given leak to the application's recorded leak, if both have the same last leaked epoch.
   * It raises no epoch, and records no new leak.
   * @throws as `rememberApps`
   */
  blockVersions(roots: HeldHashes, apps: readonly AppEntry[]): Promise<void> {
    const recorded = apps.filter(([appId, { leak }]) => leak && leak.appEpoch === this.#leaks.get(appId)?.appEpoch);
    const leaksOnly = recorded.map(([appId, { leak }]): AppEntry => [appId, { appEpoch: 0, leak }]);
    return this.rememberApps(roots, leaksOnly);
  }

  /**
   * Replaces the stored records in which peers are ahead of this KMS, and resolves when they are on the disk.
   * @throws ServiceError NOT_READY
   */
  async rememberPeers(roots: HeldHashes, peers: readonly PeerLead[]): Promise<void> {
    if (!isDeepStrictEqual(peers, this.#peers ?? [])) this.#unsaved.set(PEERS, Symbol());
    if (!this.#unsaved.has(PEERS)) return;
    this.#ensureFirstRootHash(roots);
    this.#peers = peers;
    await this.#save(PEERS);
  }

  /**
   * Records the highest revision seen of the policy that `source` names. Only the `MAX_POLICIES` most recently recorded
   * policies are kept. Joins and backups carry the revision even before the write ends.
   * @throws what the store throws
   */
  rememberRevision(roots: HeldHashes, source: string, revision: Revision): Promise<void> {
    this.#ensureFirstRootHash(roots);
    const others = Object.entries(this.#policyRevisions ?? {}).filter(([other]) => other !== source);
    this.#policyRevisions = Object.fromEntries([...others.slice(1 - MAX_POLICIES), [source, revision]]);
    return this.#oneAtATime(() => this.store.save(this.record));
  }

  /** Records a confirmed rollback of the root or of a stay. It takes effect when it is on the disk. @throws what the store throws */
  lowerRoot(rootEpoch: number, oldest = rootEpoch): Promise<void> {
    return this.#oneAtATime(async () => {
      const oldestRootEpoch = Math.min(oldest, this.#oldestRootEpoch);
      await this.store.save({ ...this.record, rootEpoch, oldestRootEpoch });
      this.#oldestRootEpoch = oldestRootEpoch;
      this.#rootEpoch = rootEpoch;
    });
  }

  /**
   * Records a confirmed rollback of an application to app epoch `epoch`. It takes effect when it is on the disk.
   * @param leaked the last leaked epoch that the policy names. A recorded leak that goes further is cut back to it, and
   *   `NO_LEAK` removes the recorded leak
   * @param unblocked the versions that got their first keys after epoch `leaked`. A leak that is cut back frees them
   */
  lowerApp(appId: string, epoch: number, leaked = NO_LEAK, unblocked: readonly string[] = []): Promise<void> {
    const lowerIn = (appEpochs: Map<string, number>, leaks: Map<string, AppLeak>): void => {
      if (epoch === 0) appEpochs.delete(appId);
      else appEpochs.set(appId, epoch);
      const recordedLeak = leaks.get(appId);
      if (leaked === NO_LEAK) leaks.delete(appId);
      else if (recordedLeak !== undefined && leaked < recordedLeak.appEpoch) {
        const earlier = this.#earlierLeaks.get(appId);
        const { versions } = earlier?.appEpoch === leaked ? earlier : recordedLeak;
        leaks.set(appId, { appEpoch: leaked, versions: versions.filter((name) => !unblocked.includes(name)) });
      }
    };
    return this.#oneAtATime(async () => {
      // Copies are lowered and saved first, so that a failed write changes nothing.
      const appEpochs = new Map(this.#appEpochs);
      const leaks = new Map(this.#leaks);
      lowerIn(appEpochs, leaks);
      await this.store.save({ ...this.record, appEpochs, leaks });
      lowerIn(this.#appEpochs, this.#leaks);
      this.#earlierLeaks.delete(appId);
      this.#journal.push(appId);
    });
  }

  /** Waits for a write in progress. */
  async settled(): Promise<void> {
    await this.#oneAtATime(async () => undefined);
  }

  get record(): ServedRecord {
    return {
      rootHashes: this.#rootHashes,
      rootEpoch: this.#rootEpoch,
      oldestRootEpoch: this.#oldestRootEpoch,
      appEpochs: this.#appEpochs,
      leaks: this.#leaks,
      peers: this.#peers,
      policyRevisions: this.#policyRevisions,
    };
  }

  /**
   * Puts the hash of the first root into a record that has none yet. That hash tells which KMS a stored record is of.
   */
  #ensureFirstRootHash(roots: HeldHashes): void {
    if (this.#rootHashes.length === 0) this.#rootHashes = hashesUpTo(roots, 0);
  }

  /** Takes a later root epoch into the record in memory, and notes that it is unsaved. */
  #raiseRoot(roots: HeldHashes, epoch: number): void {
    if (epoch >= this.#rootHashes.length) this.#rootHashes = hashesUpTo(roots, epoch);
    this.#rootEpoch = epoch;
    this.#unsaved.set(ROOT, Symbol());
  }

  /** Takes a later app epoch or a larger leak into the record in memory, and notes that it is unsaved. */
  #raiseApp(roots: HeldHashes, appId: string, epoch: number, leak?: AppLeak): void {
    const recordedEpoch = this.#appEpochs.get(appId) ?? 0;
    const recordedLeak = this.#leaks.get(appId);
    // Nothing is released under a policy that lacks the recorded leak, so its app epoch does not count as served.
    if (lastLeakedEpoch(leak) < lastLeakedEpoch(recordedLeak)) return;
    const joinedLeak = leak && joinedLeaks(leak, recordedLeak);
    const hasLeakGrown =
      joinedLeak?.appEpoch !== recordedLeak?.appEpoch || joinedLeak?.versions.length !== recordedLeak?.versions.length;
    if (epoch <= recordedEpoch && !hasLeakGrown) return;
    this.#ensureFirstRootHash(roots);
    // The entry moves to the end. Reports check the last entries, since an old policy is most likely to lack those.
    this.#appEpochs.delete(appId);
    this.#appEpochs.set(appId, Math.max(epoch, recordedEpoch));
    if (recordedLeak !== undefined && joinedLeak?.appEpoch !== recordedLeak.appEpoch)
      this.#earlierLeaks.set(appId, recordedLeak);
    if (joinedLeak !== undefined) this.#leaks.set(appId, joinedLeak);
    this.#journal.push(appId);
    this.#unsaved.set(appId, Symbol());
  }

  /**
   * Writes the whole record, unless an earlier write has already saved the change of `subject`. A change that is made
   * during the write remains unsaved, and is left to the next write.
   * @param subject an application id, `ROOT` or `PEERS`
   */
  #save(subject: string): Promise<void> {
    return this.#oneAtATime(async () => {
      if (!this.#unsaved.has(subject)) return;
      const changes = [...this.#unsaved];
      await this.store.save(this.record).catch((cause: unknown) => {
        this.#failure = messageChain(cause);
        throw new ServiceError('NOT_READY', UNRECORDED, {
          cause,
        });
      });
      this.#failure = null;
      for (const [saved, change] of changes) if (this.#unsaved.get(saved) === change) this.#unsaved.delete(saved);
    });
  }
}

/** Returns the chain hash of each root from epoch 0 to `epoch`. */
export function hashesUpTo(roots: HeldHashes, epoch: number): readonly string[] {
  return Array.from({ length: epoch + 1 }, (_, at) => roots.hashAt(at) ?? '');
}
