// Replicas tell each other their *records*: the highest app epoch and the leak that each has stored for an application.
// A *journal* lists the changes of one process's records. A *lead* is a peer's record that is ahead of this KMS's own.
import { withTimeLimit } from '../../lib/async/time-limit.ts';
import { equalBytes } from '../../lib/encoding/bytes.ts';
import { ServiceError } from '../../lib/errors/service-error.ts';
import { diagnosed } from '../../lib/errors/diagnostic.ts';
import type { Log } from '../../lib/log/log.ts';
import type { NamedEpochs } from '../authorization/app-authorizer.ts';
import type { AppLeak, AppRecord } from '../keys/stored-epochs.ts';
import type { VersionSearch } from '../epochs/app-leak.ts';
import type { PeerRecords } from '../epochs/epoch-guard.ts';
import { bindingPart, furthest, isAhead } from '../epochs/rollbacks.ts';
import type { AppEntry, ServedEpochs } from '../epochs/served-epochs.ts';
import type { RootEpoch } from '../keys/root-keys.ts';
import {
  changesFrom,
  type ExchangeRequest,
  type ExchangeResponse,
  isMac,
  recordsIn,
  requestMac,
  responseMac,
  ROOM,
  type SentApp,
  sentApps,
  type WithMac,
} from './exchange-messages.ts';
import { Peer } from './peer.ts';
import type { PeerLink } from './peer-link.ts';
import { type QuestionOptions, SingleQuestions } from './single-questions.ts';

/** The longest waits, in milliseconds. */
const PATIENCE_MS = {
  /** A KMS that starts waits for the whole journals of its peers. */
  start: 20_000,
  /** A release waits for the peers. */
  release: 1_000,
  /** The response to a peer waits for the policy of this KMS. */
  policy: 500,
};

export interface EpochExchangeOptions extends QuestionOptions {
  readonly links: readonly PeerLink[];
  readonly served: ServedEpochs;
  readonly logs: VersionSearch;
  /** Names the policy of this KMS if its policy service cannot list leaks. Otherwise "". */
  readonly unlistedPolicy: () => string;
  /** Takes the records that have changed at a peer. Never rejects. */
  readonly onChanges: (records: readonly AppEntry[]) => Promise<void>;
  /** Looks up in the policy the applications that a peer wants to know about. Never rejects. */
  readonly onWanted: (appIds: readonly string[]) => Promise<void>;
  readonly random: (length: number) => Uint8Array;
  readonly stopped: AbortSignal;
  readonly log: Log;
}

/** A leak that a calling replica has on record. */
interface ReportedLeak {
  readonly appId: string;
  readonly leak: AppLeak;
}

/** Both ends of the exchange of app epochs with all peers (spec/replicas.md section 4). */
export class EpochExchange implements PeerRecords {
  readonly peers: readonly Peer[];
  /** Replicas that are not in `core.audit.peers`, but whose stored leads are still in force. They are never called. */
  readonly unlisted: readonly Peer[];
  readonly questions: SingleQuestions;
  /** True once another replica has asked for this one's record. */
  isFollowed = false;
  readonly #options: EpochExchangeOptions;
  /** The random name of this process's journal. */
  readonly #journal: Uint8Array;
  #firstExchanges: Promise<unknown> | null = null;
  /** The counters of changes as they were when the leads were last computed. */
  #leadsComputedAt = '';

  constructor(options: EpochExchangeOptions) {
    this.#options = options;
    this.#journal = options.random(16);
    this.questions = new SingleQuestions(options);
    const leads = options.served.record.peers ?? [];
    const peerOf = (link: PeerLink): Peer => new Peer(link, { ...options, journal: this.#journal }, leads);
    this.peers = options.links.map(peerOf);
    const listedUrls = options.links.map(({ url }) => url);
    const unlistedUrls = new Set(leads.map(({ url }) => url).filter((url) => !listedUrls.includes(url)));
    this.unlisted = [...unlistedUrls].map((url) => peerOf(closedLink(url)));
  }

  /**
   * Begins the exchanges when it is first called. Resolves when each peer has shown its records or has failed to, and
   * after `PATIENCE_MS.start` at the latest.
   */
  start(): Promise<unknown> {
    // A contract ('monotonic') needs no exchange, because all replicas share it and its epochs cannot go back.
    const peers = this.#options.policyKind === 'monotonic' ? [] : this.peers;
    this.#firstExchanges ??= allWithin(
      PATIENCE_MS.start,
      peers.map((peer) => peer.exchange()),
    );
    return this.#firstExchanges;
  }

  /** Combines what all peers, former ones too, have shown of an application: the latest app epoch, and all leaks. */
  recordOf(appId: string): AppRecord {
    return furthest([...this.peers, ...this.unlisted].flatMap(({ records }) => records.get(appId) ?? []));
  }

  /** Stores the records in which peers are ahead of this KMS. @throws ServiceError NOT_READY */
  async recordLeads(): Promise<void> {
    const { served, keyring } = this.#options;
    const all = [...this.peers, ...this.unlisted];
    // The leads are computed again only if a record has changed, here or at a peer.
    const counters = String([served.journal.length, all.map(({ changes, records }) => [changes, records.size])]);
    const leads = counters === this.#leadsComputedAt ? served.record.peers : all.flatMap((peer) => peer.leads);
    this.#leadsComputedAt = counters;
    await served.rememberPeers(keyring(), leads ?? []);
  }

  /**
   * Waits until the peers' records of an application are fresh enough for a decision. Every caller waits for the first
   * exchanges. A release also waits briefly for the peers that must be asked about the application, or told of its
   * change. Never rejects.
   * @param named the epochs that the policy names for a release; missing if no key is about to be released
   */
  async settled(appId: string, named?: NamedEpochs): Promise<void> {
    await this.start();
    if (named === undefined) return;
    // The regular exchange can miss a leak at a peer whose policy service lists none.
    const toAsk = this.peers.filter((peer) => this.mayHideLeaks(peer));
    const toTell = this.peers.filter((peer) => peer.state === 'current' && peer.lacksChangeOf(appId));
    const waits: Promise<unknown>[] = toTell.map((peer) => peer.hurry());
    if (toAsk.length > 0) waits.push(this.questions.beforeRelease(toAsk, appId, named));
    if (waits.length > 0) await allWithin(PATIENCE_MS.release, waits);
    await this.#storeLeadsIfTheyRefuse(appId);
  }

  /**
   * True if a peer could not be compared, and so may know of a later epoch or a leak. Call it before an application's
   * sealing key is given out, because it also stores the leads that refuse that application.
   */
  async isUncomparedForSealing(appId: string): Promise<boolean> {
    await this.#storeLeadsIfTheyRefuse(appId);
    return this.peers.some((peer) => peer.isMissingAmong(this.peers) || this.mayHideLeaks(peer));
  }

  /**
   * True if the peer's policy may have a leak record that this KMS would not learn of. That is so when the peer's
   * policy service cannot list its leaks, and this KMS is not known to have the same policy.
   */
  mayHideLeaks({ state, unlistedPolicy }: Peer): boolean {
    return state === 'current' && unlistedPolicy !== '' && unlistedPolicy !== this.#options.unlistedPolicy();
  }

  /**
   * Answers a replica's call of KMS.ExchangeEpochs. It follows up the caller's changed records, and returns the changes
   * of this KMS that the caller has not read yet. For each of the caller's leaks that this KMS has not recorded, it
   * also returns the versions that got the leaked keys here.
   * @throws ServiceError UNAUTHORIZED
   */
  async answer(request: WithMac<ExchangeRequest>): Promise<WithMac<ExchangeResponse>> {
    const { served, unlistedPolicy } = this.#options;
    const root = this.#authenticate(request);
    this.isFollowed = true;
    const knowsThisJournal = equalBytes(request.journal, this.#journal);
    if (!knowsThisJournal) this.#retryPeers();

    const records = recordsIn(request.apps).filter(([appId]) => appId.length === 40);
    const leaks = records.flatMap(([appId, { leak }]) => (leak ? { appId, leak } : []));
    await this.#learnFromCaller(records, leaks, request.wanted);
    const found = await this.#findLeakedVersions(leaks.filter((leak) => this.#isUnrecorded(leak)));

    const from = knowsThisJournal ? request.position : 0;
    const apps = changesFrom(served, from, ROOM.response);
    const position = from + apps.length;
    const response: ExchangeResponse = {
      journal: this.#journal,
      unlistedPolicy: Buffer.from(unlistedPolicy(), 'hex'),
      position,
      hasMore: position < served.journal.length,
      apps,
      found,
    };
    return { ...response, mac: responseMac(root, request.mac, response) };
  }

  /** Returns the root under which the request's MAC was made. @throws ServiceError UNAUTHORIZED */
  #authenticate(request: WithMac<ExchangeRequest>): RootEpoch {
    const roots = this.#options.keyring();
    const root = roots.epochs[request.rootEpoch];
    const hasLeaked = request.rootEpoch < roots.firstSafeEpoch(roots.currentEpoch);
    if (root === undefined || hasLeaked || !isMac(request.mac, requestMac(root, request)))
      throw new ServiceError(
        'UNAUTHORIZED',
        diagnosed("this KMS does not hold the caller's root, or that root has leaked", 'PEER_NOT_OF_THIS_ROOT'),
      );
    return root;
  }

  /**
   * Calls the unreachable peers again soon. This is done when a caller does not know this process's
   * journal, because that caller may be one of them, just restarted.
   */
  #retryPeers(): void {
    for (const peer of this.peers) if (peer.isUnreachable) void peer.hurry();
  }

  /**
   * Asks this KMS's policy about the caller's changed records, and about the applications that the caller wants looked
   * up. If the caller reports a leak that neither this KMS nor its peers have shown, the peers are called at once.
   * Waits `PATIENCE_MS.policy` at most.
   */
  #learnFromCaller(
    records: readonly AppEntry[],
    leaks: readonly ReportedLeak[],
    wanted: readonly string[],
  ): Promise<unknown> {
    const { onChanges, onWanted, policyKind } = this.#options;
    // This KMS must refuse the leaked keys before it searches its logs for who has them. The caller's request cannot
    // cause that refusal, because a request may be replayed. Only a peer's response can.
    const hasNewLeak = leaks.some(
      (one) => this.#isUnrecorded(one) && coversMoreEpochs(one.leak, this.recordOf(one.appId)),
    );
    const toAsk = hasNewLeak ? this.peers.filter(({ state }) => state === 'current') : [];
    const toLookUp = policyKind === 'asked' ? wanted.filter((appId) => /^[0-9a-f]{40}$/.test(appId)) : [];
    const work = [onChanges(records), onWanted(toLookUp), ...toAsk.map((peer) => peer.hurry())];
    return allWithin(PATIENCE_MS.policy, work);
  }

  /** True if the reported leak covers app epochs that this KMS has not recorded as leaked. */
  #isUnrecorded({ appId, leak }: ReportedLeak): boolean {
    return coversMoreEpochs(leak, this.#options.served.recordOf(appId));
  }

  /** Searches the audit logs for the versions that got the leaked keys here, so that the caller can block them. */
  async #findLeakedVersions(leaks: readonly ReportedLeak[]): Promise<SentApp[]> {
    const searches = leaks.map(async ({ appId, leak }): Promise<AppEntry> => {
      const versions = await this.#options.logs.versionsBeforeMark(appId, leak.appEpoch);
      return [appId, { appEpoch: 0, leak: { ...leak, versions: versions.map(({ name }) => name) } }];
    });
    return sentApps(await Promise.all(searches), ROOM.found);
  }

  /**
   * Stores the peers' leads if one of them makes this KMS refuse the application, so that the refusal outlasts a crash.
   * A failed write is not thrown, but shows in `ServedEpochs.problem`.
   */
  async #storeLeadsIfTheyRefuse(appId: string): Promise<void> {
    const { served, policyKind } = this.#options;
    const ofPeers = bindingPart(this.recordOf(appId), policyKind);
    if (isAhead(ofPeers, served.recordOf(appId))) await this.recordLeads().catch(() => undefined);
  }
}

/** True if `leak` covers app epochs that the leak in `record` does not. */
function coversMoreEpochs(leak: AppLeak, record: AppRecord): boolean {
  return isAhead({ appEpoch: 0, leak }, record);
}

/** Makes the link for a replica that is no longer in `core.audit.peers`. Every call on it fails. */
function closedLink(url: string): PeerLink {
  const call = (): Promise<never> => Promise.reject(new Error('is not in core.audit.peers'));
  return { url, call, exchange: call, hangUp() {} };
}

/** Waits until all the work is done, or for `ms` milliseconds. */
function allWithin(ms: number, work: readonly Promise<unknown>[]): Promise<unknown> {
  return withTimeLimit<unknown>(Promise.all(work), ms, () => undefined);
}
