import { setImmediate as nextTurn, setTimeout as delay } from 'node:timers/promises';
import type { ResponseOf } from '../../client/messages.js';
import { saysNoSuchMethod } from '../../client/released-sentences.js';
import { oneAtATime } from '../../lib/async/one-at-a-time.js';
import { withTimeLimit } from '../../lib/async/time-limit.js';
import { equalBytes } from '../../lib/encoding/bytes.js';
import { hex } from '../../lib/encoding/hex.js';
import { messageChain } from '../../lib/errors/base.js';
import { FormatError } from '../../lib/errors/format-error.js';
import type { Log } from '../../lib/log/log.js';
import { furthest, isAhead } from '../epochs/rollbacks.js';
import type { AppRecord, PeerLead, ServedEpochs } from '../epochs/served-epochs.js';
import type { Keyring } from '../keyring.js';
import {
  changesFrom,
  type ExchangeResponse,
  readResponse,
  recordsIn,
  requestJson,
  requestMac,
  ROOM,
} from './exchange-messages.js';
import { PEER_PATIENCE_MS, type PeerLink } from './peer-link.js';

/** Milliseconds between two exchanges. The longer a peer gives none, the longer the pause: it may be retired. */
const PAUSE_MS = { usual: 1_000, hurried: 250, search: 5_000, longest: 30_000 };
/** Twice the applications that a KMS follows. */
const MAX_APPS = 200_000;
/** Applications of one peer, and leaked versions of them all, that go on record here. */
const MAX_LEADS = 10_000;
const WANTED_PER_CALL = 64;
const NO_JOURNAL: Uint8Array = new Uint8Array();

export interface PeerOptions {
  readonly served: ServedEpochs;
  /** Names the journal of this process. */
  readonly journal: Uint8Array;
  readonly keyring: () => Keyring;
  /** Takes the records that have changed at the peer. Never rejects. */
  readonly onChanges: (records: ReturnType<typeof recordsIn>) => Promise<void>;
  readonly random: (length: number) => Uint8Array;
  readonly stopped: AbortSignal;
  readonly log: Log;
}

/** One URL of `core.audit.peers`, and a copy of its record that exchanges keep up to date (spec/replicas.md section 4). */
export class Peer {
  readonly link: PeerLink;
  /** By application. A peer that falls silent takes nothing back, nor does a restart here. */
  readonly records: Map<string, AppRecord & { readonly signedAt?: number; readonly journal?: string }>;
  /** Grows when the epochs in one of `records` change. */
  changes = 0;
  /** `asked`: the first exchange is under way. `older`: it has no ExchangeEpochs. `self`: the URL has led to this KMS. */
  state: 'unasked' | 'asked' | 'current' | 'silent' | 'older' | 'self' = 'unasked';
  /** Exchanges and questions that got no valid answer. */
  failures = 0;
  /** As in `EpochSource`, by its last response. */
  unlistedPolicy = '';
  readonly #options: PeerOptions;
  readonly #alone = oneAtATime();
  readonly #wanted: string[] = [];
  /** How far each side has read the other's journal. */
  #cursor = { rootEpoch: 0, journal: NO_JOURNAL, received: 0, sent: 0, furthest: 0 };
  #next: Promise<void> | null = null;
  #described: Promise<ResponseOf<'GetMeta'>> | null = null;
  #hurried: Promise<void> | null = null;
  #hurriedAt = -Infinity;
  #answeredAt = performance.now();
  #timer: NodeJS.Timeout | undefined;

  constructor(link: PeerLink, options: PeerOptions, leads: readonly PeerLead[] = []) {
    this.link = link;
    this.#options = options;
    const own = leads.filter(({ url }) => url === link.url);
    this.records = new Map(own.map((lead) => [lead.appId, lead]));
    this.#cursor.rootEpoch = own[0]?.rootEpoch ?? 0;
  }

  /** The `records` that must outlast a restart. */
  get leads(): readonly PeerLead[] {
    const source = { url: this.link.url, rootEpoch: this.#cursor.rootEpoch };
    const ahead = [...this.records].filter(([appId, record]) => isAhead(record, this.#options.served.recordOf(appId)));
    let room = MAX_LEADS;
    return ahead.slice(-MAX_LEADS).map(([appId, { journal = '', appEpoch, leak }]) => {
      const versions = leak && (room -= leak.versions.length) >= 0 ? leak.versions : [];
      return { ...source, journal, appId, appEpoch, leak: leak && { ...leak, versions } };
    });
  }

  /** True while a rollback at the peer would reach this KMS. Otherwise only `forget` ends the record. */
  canTakeBack(appId: string): boolean {
    if (this.state !== 'current') return this.state === 'older';
    return this.records.get(appId)?.journal === hex(this.#cursor.journal);
  }

  /** Drops one of `records`, until the peer shows it again. */
  forget(appId: string): Promise<void> {
    return this.#alone(async () => {
      if (this.records.delete(appId)) this.#cursor.received = 0;
      void this.#options.onChanges([[appId, { appEpoch: 0 }]]);
    });
  }

  /** Resolves after an exchange that begins after this call, and keeps them going. Never rejects. */
  exchange(): Promise<void> {
    return (this.#next ??= this.#alone(async () => {
      this.#next = null;
      clearTimeout(this.#timer);
      if (this.#options.stopped.aborted) return;
      if (this.state === 'unasked') this.state = 'asked';
      await this.#exchangeAll().catch((error: unknown) => this.#fail(error));
      if (this.state === 'current' || this.state === 'older') this.#answeredAt = performance.now();
      const pause = this.state === 'older' ? Infinity : (performance.now() - this.#answeredAt) / 10;
      const ms = Math.min(PAUSE_MS.longest, Math.max(PAUSE_MS.usual, pause));
      this.#timer = setTimeout(() => void this.exchange(), ms).unref();
    }));
  }

  /** As `exchange`, at a bounded rate however often it is called. */
  hurry(): Promise<void> {
    return (this.#hurried ??= delay(Math.max(0, this.#hurriedAt + PAUSE_MS.hurried - performance.now())).then(() => {
      this.#hurried = null;
      this.#hurriedAt = performance.now();
      return this.exchange();
    }));
  }

  /** As `hurry`, and the peer first looks the application up in its policy. */
  askAbout(appId: string): Promise<void> {
    this.#wanted.push(appId);
    return this.hurry();
  }

  /** True while what the peer has on record is not known. */
  get isSilent(): boolean {
    return this.state === 'asked' || this.state === 'silent';
  }

  /** True while it is silent, or its URL leads to this KMS or to another of `peers`. */
  isMissingAmong(peers: readonly Peer[]): boolean {
    if (this.state !== 'current') return this.isSilent || this.state === 'self';
    return peers.some((one) => one !== this && equalBytes(one.#cursor.journal, this.#cursor.journal));
  }

  /** True while this KMS has a change of the application that the peer has not been sent. */
  lacksChangeOf(appId: string): boolean {
    return this.#options.served.journal.includes(appId, this.#cursor.sent);
  }

  /**
   * Its GetMeta, with `records` and `state` brought up to date. The comparisons of one round share it.
   * @throws KmsClientError
   */
  describe(): Promise<ResponseOf<'GetMeta'>> {
    return (this.#described ??= nextTurn().then(async () => {
      this.#described = null;
      const exchanged = this.state === 'unasked' ? Promise.resolve() : this.exchange();
      const inTime = withTimeLimit(exchanged, PEER_PATIENCE_MS, () => undefined);
      return this.link.call('GetMeta', {}).finally(() => inTime);
    }));
  }

  async #exchangeAll(): Promise<void> {
    const { served, journal, keyring, onChanges, log } = this.#options;
    const roots = keyring();
    // The thief of an earlier root may have answered until now.
    if (this.#cursor.rootEpoch < roots.firstSafeEpoch(roots.currentEpoch)) this.records.clear();
    if (this.#cursor.rootEpoch !== roots.currentEpoch) this.#readAnew(roots, NO_JOURNAL);
    const [end, wanted] = [served.journal.length, this.#wanted.splice(0)];
    for (let page = 0, hasMore = true; hasMore; page++) {
      const { sent } = this.#cursor;
      const apps = changesFrom(served, sent, ROOM.request);
      const response = await this.#call(roots, apps, wanted.splice(0, WANTED_PER_CALL));
      const isNew = !equalBytes(response.journal, this.#cursor.journal);
      if (isNew && page > 0) throw new FormatError('another process has answered within one exchange');
      if (isNew) this.#readAnew(roots, response.journal);
      this.unlistedPolicy = hex(response.unlistedPolicy);
      this.#cursor.received = response.position;
      // Another process has none of what was sent before.
      this.#cursor.sent = isNew && sent > 0 ? 0 : sent + apps.length;
      if (equalBytes(response.journal, journal)) {
        this.state = 'self';
        return this.link.hangUp();
      }
      void onChanges(this.#copy(response));
      void served.barVersions(roots, recordsIn(response.found)).catch(() => undefined);
      // The peer searches once more, for releases that were under way there.
      const rewind = async (): Promise<void> => void (this.#cursor.sent = Math.min(this.#cursor.sent, sent));
      if (response.found.length > 0 && this.#cursor.sent > this.#cursor.furthest)
        setTimeout(() => void this.#alone(rewind), PAUSE_MS.search).unref();
      this.#cursor.furthest = Math.max(this.#cursor.furthest, this.#cursor.sent);
      hasMore = response.hasMore || this.#cursor.sent < end || wanted.length > 0;
    }
    if (this.state === 'silent') log.info({ peer: this.link.url }, `${this.link.url} exchanges epochs again`);
    this.state = 'current';
  }

  async #call(roots: Keyring, apps: ExchangeResponse['apps'], wanted: string[]): Promise<ExchangeResponse> {
    const { journal, received: position } = this.#cursor;
    const request = { rootEpoch: roots.currentEpoch, nonce: this.#options.random(16), journal, position, apps, wanted };
    const mac = requestMac(roots.current, request);
    return readResponse(await this.link.exchange(requestJson({ ...request, mac })), roots.current, mac);
  }

  #readAnew({ currentEpoch }: Keyring, journal: Uint8Array): void {
    this.#cursor = { rootEpoch: currentEpoch, journal, received: 0, sent: 0, furthest: 0 };
  }

  #copy(response: ExchangeResponse): ReturnType<typeof recordsIn> {
    const journal = hex(response.journal);
    this.changes += response.apps.length;
    return recordsIn(response.apps).map(([appId, shown]) => {
      const last = this.records.get(appId);
      if (!last && this.records.size >= MAX_APPS) throw new FormatError(`has over ${MAX_APPS} applications on record`);
      // Within one journal, less means a confirmed rollback. Another process may merely have lost its disk.
      const isLost = last !== undefined && last.journal !== journal && isAhead(last, shown);
      const record = isLost ? { ...last, ...furthest([last, shown]) } : { ...shown, journal };
      this.records.set(appId, record);
      return [appId, record];
    });
  }

  #fail(error: unknown): void {
    const { stopped, keyring, log } = this.#options;
    const { url } = this.link;
    const before = this.state;
    this.state = saysNoSuchMethod(error, 'ExchangeEpochs') ? 'older' : 'silent';
    // Single questions change `records` from now on.
    if (this.state === 'older') return this.#readAnew(keyring(), NO_JOURNAL);
    this.failures++;
    if (before !== 'silent' && !stopped.aborted)
      log.warn({ peer: url, error: messageChain(error) }, `${url} exchanges no epochs, so its later ones go unnoticed`);
  }
}
