import { isDeepStrictEqual } from 'node:util';
import { oneAtATime } from '../../lib/async/one-at-a-time.js';
import { messageChain } from '../../lib/errors/base.js';
import { PolicyError } from '../../lib/errors/policy-error.js';
import { ServiceError } from '../../lib/errors/service-error.js';
import type { Keyring } from '../keyring.js';
import type { Revision } from '../policy/revision.js';
import { type AppLeak, joinedLeaks, NO_LEAK } from './app-leak.js';

/** What a KMS has served (spec/rotation.md section 2). */
export interface ServedRecord {
  /** The chain hash of each root epoch up to the highest that was served, hex. A rollback keeps them all. */
  readonly rootHashes: readonly string[];
  /** No earlier root may become the current one. Only a rollback lowers it. */
  readonly rootEpoch: number;
  /** The oldest root in use: no application may stay on an earlier one. Missing where it is `rootEpoch`. */
  readonly oldestRootEpoch?: number | undefined;
  /** As `rootEpoch`, for each application that has left epoch 0, by its id. */
  readonly appEpochs: ReadonlyMap<string, number>;
  /** The leaks that a policy has marked, by application id. */
  readonly leaks?: ReadonlyMap<string, AppLeak> | undefined;
  readonly peers?: readonly PeerLead[] | undefined;
  /** The highest revision that was seen of each policy, by `SeenRevision.source`. */
  readonly policyRevisions?: Readonly<Record<string, Revision>> | undefined;
}

/** A peer's record that is ahead of this KMS's own, as its `journal` has shown it under the root of `rootEpoch`. */
export type PeerLead = AppRecord & Readonly<{ url: string; journal: string; rootEpoch: number; appId: string }>;

/** The app epoch and the leak that a KMS has recorded for one application. */
export interface AppRecord {
  readonly appEpoch: number;
  readonly leak?: AppLeak | undefined;
}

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

/** The policies whose revisions stay on record, as when a service has had several URLs. */
const MAX_POLICIES = 8;

/** These stand for the root and for the peers' leads among the ids of applications. */
const [ROOT, PEERS] = ['', 'peers'];

/** The epochs that this KMS has served. It never serves earlier ones as current, nor other roots under their numbers. */
export class ServedEpochs {
  readonly store: ServedRecordStore;
  #rootHashes: readonly string[];
  #rootEpoch: number;
  #oldestRootEpoch: number;
  readonly #appEpochs: Map<string, number>;
  readonly #leaks: Map<string, AppLeak>;
  /** Each leak as it was before its mark was last raised. A restart forgets it, which can only bar a version too many. */
  readonly #earlierLeaks = new Map<string, AppLeak>();
  #peers: ServedRecord['peers'];
  #policyRevisions: ServedRecord['policyRevisions'];
  readonly #journal: string[];
  /** What is in force and not on the disk yet. A failed write for one application does not stop the others. */
  readonly #unsaved = new Map<string, symbol>();
  readonly #alone = oneAtATime();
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

  /** The ids of the applications on record at the start, and then one for each change. It only grows. */
  get journal(): readonly string[] {
    return this.#journal;
  }

  recordOf(appId: string): AppRecord {
    return { appEpoch: this.#appEpochs.get(appId) ?? 0, leak: this.#leaks.get(appId) };
  }

  /** Why an epoch that is in force is not on record, and its keys are refused; null when all are. */
  get problem(): string | null {
    return this.#unsaved.size === 0 ? null : this.#failure;
  }

  /** Why these roots cannot be those up to `epoch`; null if they can. */
  rootConflict(roots: HeldHashes, epoch: number): string | null {
    const at = Math.min(epoch, this.#rootHashes.length - 1);
    if (at < 0 || roots.hashAt(at) === this.#rootHashes[at]) return null;
    return `another root has been served as epoch ${at}, and an epoch never names a second key: register the served root again`;
  }

  /** Names a retired root in the key directory that is not the served one, which no fetch can mend; null for none. */
  damage(roots: HeldHashes, newest: number): string | null {
    const served = this.#rootHashes.slice(0, Math.min(this.#rootEpoch + 1, newest));
    const at = served.findIndex((hash, epoch) => roots.hashAt(epoch) !== hash);
    if (at === -1) return null;
    return `epochs/${at}/ in the key directory does not hold the root that was served as epoch ${at}: copy that folder from another replica, or let an empty KMS join`;
  }

  /** Why `epoch` cannot be the current root epoch; null if it can. */
  rootRollback(roots: Pick<Keyring, 'firstSafeEpoch'>, epoch: number): string | null {
    if (epoch >= this.#rootEpoch) return null;
    if (epoch < roots.firstSafeEpoch())
      return `the policy went back from root epoch ${this.#rootEpoch} to ${epoch}, which has leaked: put the newest policy back`;
    return `the policy went back from root epoch ${this.#rootEpoch} to ${epoch}: undo that, or confirm it with \`dstack kms epochs rollback --root-epoch ${epoch}\` while the KMS runs`;
  }

  /** Takes note of a root epoch that was served before there was a record. */
  adopt(roots: HeldHashes, epoch: number): void {
    if (epoch > this.highestRootEpoch && this.rootConflict(roots, epoch) === null) this.#raiseRoot(roots, epoch);
  }

  /**
   * Resolves when the current root of `keyring` is on record. Epoch 0 needs none.
   * @param oldest the oldest root in use by the policy; missing where it has not been asked
   * @throws PolicyError EPOCH_NOT_HELD if it must not be served; ServiceError NOT_READY
   */
  async rememberRoot(keyring: Keyring, oldest = 0): Promise<void> {
    const { currentEpoch } = keyring;
    const refusal = this.rootRollback(keyring, currentEpoch) ?? this.rootConflict(keyring, currentEpoch);
    if (refusal !== null) throw new PolicyError('EPOCH_NOT_HELD', refusal);
    if (currentEpoch > this.#rootEpoch) this.#raiseRoot(keyring, currentEpoch);
    const hasStayEnded = oldest > this.#oldestRootEpoch;
    if (hasStayEnded) this.#oldestRootEpoch = oldest;
    if (this.#unsaved.has(ROOT)) await this.#save(ROOT);
    // No new key leaves because a stay ends, so a full disk refuses nothing. The next write or start records it.
    else if (hasStayEnded) await this.#alone(() => this.store.save(this.record)).catch(() => undefined);
  }

  /** Records which two keys are the first root, so that a later start finds a mix. @throws what the store throws */
  async rememberFirstRoot(roots: HeldHashes): Promise<void> {
    if (this.#rootHashes.length > 0) return;
    this.#rootHashes = hashesUpTo(roots, 0);
    await this.#alone(() => this.store.save(this.record));
  }

  /** Resolves when these epochs, or later ones, are on record, after one write at most. @throws ServiceError NOT_READY */
  async rememberApps(roots: HeldHashes, apps: readonly (readonly [appId: string, record: AppRecord])[]): Promise<void> {
    for (const [appId, { appEpoch, leak }] of apps) this.#raiseApp(roots, appId, appEpoch, leak);
    const [unsaved] = apps.find(([appId]) => this.#unsaved.has(appId)) ?? [];
    if (unsaved !== undefined) await this.#save(unsaved);
  }

  /** Adds the versions of these leaks to those on record. It raises no epoch and no mark. @throws as `rememberApps` */
  barVersions(roots: HeldHashes, apps: Parameters<ServedEpochs['rememberApps']>[1]): Promise<void> {
    const marked = apps.filter(([appId, { leak }]) => leak && leak.appEpoch === this.#leaks.get(appId)?.appEpoch);
    const records = marked.map(([appId, { leak }]) => [appId, { appEpoch: 0, leak }] as const);
    return this.rememberApps(roots, records);
  }

  /** Replaces the peers' leads, and resolves when they are on record. @throws ServiceError NOT_READY */
  async rememberPeers(roots: HeldHashes, peers: readonly PeerLead[]): Promise<void> {
    if (!isDeepStrictEqual(peers, this.#peers ?? [])) this.#unsaved.set(PEERS, Symbol());
    if (!this.#unsaved.has(PEERS)) return;
    if (this.#rootHashes.length === 0) this.#rootHashes = hashesUpTo(roots, 0);
    this.#peers = peers;
    await this.#save(PEERS);
  }

  /** Joins and backups carry it at once. @throws what the store throws */
  rememberRevision(roots: HeldHashes, source: string, revision: Revision): Promise<void> {
    if (this.#rootHashes.length === 0) this.#rootHashes = hashesUpTo(roots, 0);
    const others = Object.entries(this.#policyRevisions ?? {}).filter(([other]) => other !== source);
    this.#policyRevisions = Object.fromEntries([...others.slice(1 - MAX_POLICIES), [source, revision]]);
    return this.#alone(() => this.store.save(this.record));
  }

  /** Takes effect when it is on the disk. @throws what the store throws */
  lowerRoot(rootEpoch: number, oldest = rootEpoch): Promise<void> {
    return this.#alone(async () => {
      const oldestRootEpoch = Math.min(oldest, this.#oldestRootEpoch);
      await this.store.save({ ...this.record, rootEpoch, oldestRootEpoch });
      this.#oldestRootEpoch = oldestRootEpoch;
      this.#rootEpoch = rootEpoch;
    });
  }

  /**
   * As `lowerRoot`.
   * @param marked the last leaked epoch by the policy, to which a wider leak is cut back
   * @param later the versions that began after that epoch
   */
  lowerApp(appId: string, epoch: number, marked = NO_LEAK, later: readonly string[] = []): Promise<void> {
    const lowered = (appEpochs: Map<string, number>, leaks: Map<string, AppLeak>): Partial<ServedRecord> => {
      if (epoch === 0) appEpochs.delete(appId);
      else appEpochs.set(appId, epoch);
      const [known, earlier] = [leaks.get(appId), this.#earlierLeaks.get(appId)];
      if (marked === NO_LEAK) leaks.delete(appId);
      else if (known !== undefined && marked < known.appEpoch) {
        const { versions } = earlier?.appEpoch === marked ? earlier : known;
        leaks.set(appId, { appEpoch: marked, versions: versions.filter((name) => !later.includes(name)) });
      }
      return { appEpochs, leaks };
    };
    return this.#alone(async () => {
      await this.store.save({ ...this.record, ...lowered(new Map(this.#appEpochs), new Map(this.#leaks)) });
      lowered(this.#appEpochs, this.#leaks);
      this.#earlierLeaks.delete(appId);
      this.#journal.push(appId);
    });
  }

  /** Waits for a write in progress. */
  async settled(): Promise<void> {
    await this.#alone(async () => undefined);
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

  #raiseRoot(roots: HeldHashes, epoch: number): void {
    if (epoch >= this.#rootHashes.length) this.#rootHashes = hashesUpTo(roots, epoch);
    this.#rootEpoch = epoch;
    this.#unsaved.set(ROOT, Symbol());
  }

  #raiseApp(roots: HeldHashes, appId: string, epoch: number, leak?: AppLeak): void {
    const [served, known] = [this.#appEpochs.get(appId) ?? 0, this.#leaks.get(appId)];
    // A policy that lacks the mark gets nothing served, so its epoch does not count.
    if ((leak?.appEpoch ?? NO_LEAK) < (known?.appEpoch ?? NO_LEAK)) return;
    const joined = leak && joinedLeaks(leak, known);
    const isWider = joined?.appEpoch !== known?.appEpoch || joined?.versions.length !== known?.versions.length;
    if (epoch <= served && !isWider) return;
    // The first root tells whose record this is.
    if (this.#rootHashes.length === 0) this.#rootHashes = hashesUpTo(roots, 0);
    // The newest change comes last, since an old policy is the most likely to lack it.
    this.#appEpochs.delete(appId);
    this.#appEpochs.set(appId, Math.max(epoch, served));
    if (known !== undefined && joined?.appEpoch !== known.appEpoch) this.#earlierLeaks.set(appId, known);
    if (joined !== undefined) this.#leaks.set(appId, joined);
    this.#journal.push(appId);
    this.#unsaved.set(appId, Symbol());
  }

  /** Changes that come during a write share the next one. */
  #save(subject: string): Promise<void> {
    return this.#alone(async () => {
      if (!this.#unsaved.has(subject)) return;
      const changes = [...this.#unsaved];
      await this.store.save(this.record).catch((cause: unknown) => {
        this.#failure = messageChain(cause);
        throw new ServiceError('NOT_READY', 'a new epoch cannot be recorded, and none of its keys leaves before', {
          cause,
        });
      });
      this.#failure = null;
      for (const [saved, change] of changes) if (this.#unsaved.get(saved) === change) this.#unsaved.delete(saved);
    });
  }
}

export function hashesUpTo(roots: HeldHashes, epoch: number): readonly string[] {
  return Array.from({ length: epoch + 1 }, (_, at) => roots.hashAt(at) ?? '');
}
