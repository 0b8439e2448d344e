import { withTimeLimit } from '../../lib/async/time-limit.js';
import { equalBytes } from '../../lib/encoding/bytes.js';
import { ServiceError } from '../../lib/errors/service-error.js';
import type { NamedEpochs } from '../app-authorizer.js';
import type { PeerDoubts } from '../env-encrypt-key.js';
import type { GuardServices, PeerRecords } from '../epochs/epoch-guard.js';
import { bindingPart, furthest, isAhead } from '../epochs/rollbacks.js';
import type { AppRecord } from '../epochs/served-epochs.js';
import {
  changesFrom,
  type ExchangeRequest,
  type ExchangeResponse,
  isMac,
  recordsIn,
  requestMac,
  responseMac,
  ROOM,
  sentApps,
  type WithMac,
} from './exchange-messages.js';
import { Peer, type PeerOptions } from './peer.js';
import type { PeerLink } from './peer-link.js';
import { type QuestionOptions, SingleQuestions } from './single-questions.js';

/** Milliseconds of waiting: a start for long journals, a key for the peers, and a response for this KMS's policy. */
const PATIENCE_MS = { start: 20_000, release: 1_000, sealing: 200, policy: 500 };

export interface EpochExchangeOptions
  extends Omit<PeerOptions, 'journal'>, QuestionOptions, Pick<GuardServices, 'logs'> {
  readonly links: readonly PeerLink[];
  readonly unlistedPolicy: () => string;
  readonly onWanted: (appIds: readonly string[]) => Promise<void>;
}

/** Both ends of the exchange of app epochs with all peers (spec/replicas.md section 4). */
export class EpochExchange implements PeerRecords {
  readonly peers: readonly Peer[];
  /** Replicas that have a lead on record, and are not in `core.audit.peers`. They are never called. */
  readonly unlisted: readonly Peer[];
  readonly questions: SingleQuestions;
  /** True once another replica has asked for this one's record. */
  isFollowed = false;
  readonly #options: EpochExchangeOptions;
  readonly #journal: Uint8Array;
  #first: Promise<unknown> | null = null;
  #recordedAt = '';

  constructor(options: EpochExchangeOptions) {
    this.#options = options;
    this.#journal = options.random(16);
    this.questions = new SingleQuestions(options);
    const { peers: leads = [] } = options.served.record;
    const peerOf = (link: PeerLink): Peer => new Peer(link, { ...options, journal: this.#journal }, leads);
    this.peers = options.links.map(peerOf);
    const urls = new Set(leads.map(({ url }) => url).filter((url) => options.links.every((link) => link.url !== url)));
    const call = (): Promise<never> => Promise.reject(new Error('is not in core.audit.peers'));
    this.unlisted = [...urls].map((url) => peerOf({ url, call, exchange: call, hangUp() {} }));
  }

  /** Begins the exchanges, once. Resolves when each peer has shown its record or has failed to. */
  start(): Promise<unknown> {
    // All replicas share a contract, and it cannot go back.
    const peers = this.#options.policyKind === 'monotonic' ? [] : this.peers;
    return (this.#first ??= allWithin(
      PATIENCE_MS.start,
      peers.map((peer) => peer.exchange()),
    ));
  }

  recordOf(appId: string): AppRecord {
    return furthest([...this.peers, ...this.unlisted].flatMap(({ records }) => records.get(appId) ?? []));
  }

  /** Puts the peers' leads on record, if either side has changed. @throws ServiceError NOT_READY */
  async recordLeads(): Promise<void> {
    const { served, keyring } = this.#options;
    const all = [...this.peers, ...this.unlisted];
    const at = String([served.journal.length, all.map(({ changes, records }) => [changes, records.size])]);
    const leads = at === this.#recordedAt ? served.record.peers : all.flatMap((peer) => peer.leads);
    this.#recordedAt = at;
    await served.rememberPeers(keyring(), leads ?? []);
  }

  async settled(appId: string, named?: NamedEpochs): Promise<void> {
    await this.start();
    if (named === undefined) return;
    const asked = this.peers.filter((peer) => peer.state === 'older' || this.mayHideLeaks(peer));
    const behind = this.peers.filter((peer) => peer.state === 'current' && peer.lacksChangeOf(appId));
    const waits: Promise<unknown>[] = behind.map((peer) => peer.hurry());
    if (asked.length > 0) waits.push(this.questions.beforeRelease(asked, appId, named));
    if (waits.length > 0) await allWithin(PATIENCE_MS.release, waits);
    await this.#recordBeforeRefusal(appId);
  }

  /** The wait for a peer before 0.5 is short, since that peer's releases may be the caller. */
  async confirmForSealing(appId: string, sender: string): Promise<PeerDoubts> {
    const older = this.peers.filter(({ state }) => state === 'older');
    const asked = older.length > 0 ? this.questions.beforeSealing(older, appId, sender) : null;
    const doubts =
      asked && (await withTimeLimit<PeerDoubts>(asked, PATIENCE_MS.sealing, () => ({ unconfirmed: true })));
    await this.#recordBeforeRefusal(appId);
    const uncompared = this.peers.some((peer) => peer.isMissingAmong(this.peers) || this.mayHideLeaks(peer));
    return { ...doubts, ...(uncompared && { uncompared }) };
  }

  /** True while a peer has another policy, whose marks it learns only by asking about each application. */
  mayHideLeaks({ state, unlistedPolicy }: Peer): boolean {
    return state === 'current' && unlistedPolicy !== '' && unlistedPolicy !== this.#options.unlistedPolicy();
  }

  /** A crash must not take back a refusal that a caller has seen. `ServedEpochs.problem` tells of a failure. */
  async #recordBeforeRefusal(appId: string): Promise<void> {
    if (isAhead(bindingPart(this.recordOf(appId), this.#options.policyKind), this.#options.served.recordOf(appId)))
      await this.recordLeads().catch(() => undefined);
  }

  /** KMS.ExchangeEpochs. @throws ServiceError UNAUTHORIZED */
  async answer(request: WithMac<ExchangeRequest>): Promise<WithMac<ExchangeResponse>> {
    const { served, keyring, onChanges, onWanted, logs, policyKind } = this.#options;
    const roots = keyring();
    const root = roots.epochs[request.rootEpoch];
    const hasLeaked = request.rootEpoch < roots.firstSafeEpoch(roots.currentEpoch);
    if (root === undefined || hasLeaked || !isMac(request.mac, requestMac(root, request)))
      throw new ServiceError('UNAUTHORIZED', "the caller's root is not one of this KMS, or it has leaked");
    this.isFollowed = true;
    const isKnown = equalBytes(request.journal, this.#journal);
    // The caller may be a peer that has just come back.
    if (!isKnown) for (const peer of this.peers) if (peer.isSilent || peer.state === 'older') void peer.hurry();
    const records = recordsIn(request.apps).filter(([appId]) => appId.length === 40);
    const leaks = records.flatMap(([appId, { leak }]) => (leak ? { appId, appEpoch: 0, leak } : []));
    const unmarked = (): typeof leaks => leaks.filter((one) => isAhead(one, served.recordOf(one.appId)));
    // Only a response can make this KMS refuse leaked keys, and it must do so before it says who has them.
    const isNews = unmarked().some((one) => isAhead(one, this.recordOf(one.appId)));
    const asked = isNews ? this.peers.filter(({ state }) => state === 'current') : [];
    const wanted = policyKind === 'asked' ? request.wanted.filter((appId) => /^[0-9a-f]{40}$/.test(appId)) : [];
    await allWithin(PATIENCE_MS.policy, [onChanges(records), onWanted(wanted), ...asked.map((peer) => peer.hurry())]);
    // The caller must bar the versions that got leaked keys here, even while this KMS's policy lacks the mark.
    const searches = unmarked().map(async ({ appId, appEpoch, leak }) => {
      const versions = (await logs.versionsBeforeMark(appId, leak.appEpoch)).map(({ name }) => name);
      return [appId, { appEpoch, leak: { ...leak, versions } }] as const;
    });
    const found = sentApps(await Promise.all(searches), ROOM.found);
    const from = isKnown ? request.position : 0;
    const apps = changesFrom(served, from, ROOM.response);
    const position = from + apps.length;
    const own = { journal: this.#journal, unlistedPolicy: Buffer.from(this.#options.unlistedPolicy(), 'hex') };
    const response = { ...own, position, hasMore: position < served.journal.length, apps, found };
    return { ...response, mac: responseMac(root, request.mac, response) };
  }
}

function allWithin(ms: number, work: readonly Promise<unknown>[]): Promise<unknown> {
  return withTimeLimit<unknown>(Promise.all(work), ms, () => undefined);
}
