import { withTimeLimit } from '../../lib/async/time-limit.js';
import { equalBytes } from '../../lib/encoding/bytes.js';
import { ServiceError } from '../../lib/errors/service-error.js';
import type { NamedEpochs } from '../app-authorizer.js';
import { joinedLeaks } from '../epochs/app-leak.js';
import type { PeerRecords } from '../epochs/epoch-guard.js';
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
  type WithMac,
} from './exchange-messages.js';
import { Peer, type PeerOptions } from './peer.js';
import type { PeerLink } from './peer-link.js';
import { type QuestionOptions, SingleQuestions } from './single-questions.js';

/** Milliseconds of waiting: a start for long journals, a key for the peers, and a response for this KMS's policy. */
const PATIENCE_MS = { start: 20_000, release: 1_000, sealing: 200, policy: 500 };

export interface EpochExchangeOptions extends Omit<PeerOptions, 'journal'>, QuestionOptions {
  readonly links: readonly PeerLink[];
}

/** Both ends of the exchange of app epochs with all peers (spec/replicas.md section 4). */
export class EpochExchange implements PeerRecords {
  readonly peers: readonly Peer[];
  readonly questions: SingleQuestions;
  readonly #options: EpochExchangeOptions;
  readonly #journal: Uint8Array;
  #first: Promise<unknown> | null = null;
  #recordedAt = '';

  constructor(options: EpochExchangeOptions) {
    this.#options = options;
    this.#journal = options.random(16);
    this.questions = new SingleQuestions(options);
    const leads = new Map(options.served.record.peers?.map((lead) => [lead.url, lead]));
    this.peers = options.links.map(
      (link) => new Peer(link, { ...options, journal: this.#journal }, leads.get(link.url)),
    );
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
    const shown = this.peers.flatMap(({ records }) => records.get(appId) ?? []);
    const [leak, ...more] = shown.flatMap((each) => each.leak ?? []);
    return {
      appEpoch: Math.max(0, ...shown.map(({ appEpoch }) => appEpoch)),
      leak: leak && joinedLeaks(leak, ...more),
    };
  }

  /** Puts the peers' leads on record, if either side has changed. @throws what the store throws */
  async recordLeads(): Promise<void> {
    const { served, keyring } = this.#options;
    const counts = this.peers.map(({ changes, records }) => [changes, records.size]);
    const at = String([served.journal.length, counts]);
    if (at === this.#recordedAt) return;
    const leads = this.peers.map(({ lead }) => lead).filter(({ apps }) => apps.length > 0);
    await served.rememberPeers(keyring(), leads);
    this.#recordedAt = at;
  }

  async settled(appId: string, named?: NamedEpochs): Promise<void> {
    await this.start();
    if (named === undefined) return;
    const older = this.peers.filter(({ state }) => state === 'older');
    const behind = this.peers.filter((peer) => peer.state === 'current' && peer.lacksChangeOf(appId));
    const waits: Promise<unknown>[] = behind.map((peer) => peer.hurry());
    if (older.length > 0) waits.push(this.questions.beforeRelease(older, appId, named));
    if (waits.length > 0) await allWithin(PATIENCE_MS.release, waits);
  }

  /** False while a peer before 0.5 has yet to be heard. The wait is short, since that peer's releases may be the caller. */
  async confirmForSealing(appId: string, sender: string): Promise<boolean> {
    const older = this.peers.filter(({ state }) => state === 'older');
    if (older.length === 0) return true;
    return withTimeLimit(this.questions.beforeSealing(older, appId, sender), PATIENCE_MS.sealing, () => false);
  }

  /** KMS.ExchangeEpochs. @throws ServiceError UNAUTHORIZED */
  async answer(request: WithMac<ExchangeRequest>): Promise<WithMac<ExchangeResponse>> {
    const { served, keyring, onChanges } = this.#options;
    const roots = keyring();
    const root = roots.epochs[request.rootEpoch];
    const hasLeaked = request.rootEpoch < roots.firstSafeEpoch(roots.currentEpoch);
    if (root === undefined || hasLeaked || !isMac(request.mac, requestMac(root, request)))
      throw new ServiceError('UNAUTHORIZED', "the caller's root is not one of this KMS, or it has leaked");
    const isKnown = equalBytes(request.journal, this.#journal);
    // The caller may be a peer that has just come back.
    if (!isKnown) for (const peer of this.peers) if (peer.isSilent || peer.state === 'older') void peer.hurry();
    await allWithin(PATIENCE_MS.policy, [onChanges(recordsIn(request).filter(([appId]) => appId.length === 40))]);
    const from = isKnown ? request.position : 0;
    const apps = changesFrom(served, from, ROOM.response);
    const position = from + apps.length;
    const response = { journal: this.#journal, position, hasMore: position < served.journal.length, apps };
    return { ...response, mac: responseMac(root, request.mac, response) };
  }
}

function allWithin(ms: number, work: readonly Promise<unknown>[]): Promise<unknown> {
  return withTimeLimit<unknown>(Promise.all(work), ms, () => undefined);
}
