// A replica's *record* of an application is the highest app epoch and the leak that it has stored. Each KMS process
// lists the changes of its records in a *journal* with a random name, so another name means another process. In an
// *exchange*, this KMS and a peer send each other the journal entries that the other side has not had yet.
import { setImmediate as nextTurn, setTimeout as delay } from 'node:timers/promises';
import type { ResponseOf } from '../../client/messages.ts';
import { oneAtATime } from '../../lib/async/one-at-a-time.ts';
import { withTimeLimit } from '../../lib/async/time-limit.ts';
import { equalBytes } from '../../lib/encoding/bytes.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { FormatError } from '../../lib/errors/format-error.ts';
import type { Log } from '../../lib/log/log.ts';
import type { KeyEpochs } from '../authorization/app-authorizer.ts';
import { furthest, isAhead } from '../epochs/rollbacks.ts';
import type { AppEntry, ServedEpochs } from '../epochs/served-epochs.ts';
import type { AppRecord, PeerLead } from '../keys/stored-epochs.ts';
import type { Keyring } from '../keys/keyring.ts';
import {
  changesFrom,
  type ExchangeResponse,
  readResponse,
  recordsIn,
  requestJson,
  requestMac,
  ROOM,
  type SentApp,
} from './exchange-messages.ts';
import { PEER_PATIENCE_MS, type PeerLink } from './peer-link.ts';

/** Milliseconds between two exchanges. The longer a peer is unreachable, the longer the pause, since it may be retired. */
const PAUSE_MS = { usual: 1_000, hurried: 250, longest: 30_000 };
/** After this many milliseconds, a peer that has found versions of a leak in its logs is made to search once more. */
const SECOND_SEARCH_MS = 5_000;
/** A peer may show this many applications, which is twice as many as a KMS follows. */
const MAX_APPS = 200_000;
/** This many leads of one peer are stored. The same limit holds for the sum of their blocked versions. */
const MAX_LEADS = 10_000;
const WANTED_PER_CALL = 64;
const NO_JOURNAL: Uint8Array = new Uint8Array();

/** What a peer has shown about one application. */
export interface PeerRecord extends AppRecord {
  /** The name of the journal that has shown it, hex. */
  readonly journal?: string;
}

/** What a peer has signed about one application. */
export type PeerAnswer = KeyEpochs & AppRecord;

/** How far this KMS and a peer have read each other's journal. */
interface Cursor {
  /** The epoch of the root that authenticates these exchanges. */
  readonly rootEpoch: number;
  /** The name of the peer's journal. */
  readonly journal: Uint8Array;
  /** The number of the peer's entries that this KMS has read. */
  received: number;
  /** The number of this KMS's entries that the peer has been sent. It goes back to repeat entries. */
  sent: number;
  /** The highest value that `sent` has had. */
  mostSent: number;
}

export type ExchangeState =
  /** No exchange has begun. */
  | 'unasked'
  /** The first exchange is under way. */
  | 'asked'
  /** The last exchange has succeeded. */
  | 'current'
  /** The last exchange has failed. */
  | 'unreachable'
  /** The URL has led to this KMS itself. */
  | 'self';

export interface PeerOptions {
  readonly served: ServedEpochs;
  /** Names the journal of this process. */
  readonly journal: Uint8Array;
  readonly keyring: () => Keyring;
  /** Takes the records that have changed at the peer. Never rejects. */
  readonly onChanges: (records: readonly AppEntry[]) => Promise<void>;
  readonly random: (length: number) => Uint8Array;
  readonly stopped: AbortSignal;
  readonly log: Log;
}

/** One URL of `core.audit.peers`, and a copy of its record that exchanges keep up to date (spec/replicas.md section 4). */
export class Peer {
  readonly link: PeerLink;
  /** By application id. A record stays in force while the peer is unreachable. `leads` also outlast a restart here. */
  readonly records: Map<string, PeerRecord>;
  /** A counter that grows when one of `records` changes. */
  changes = 0;
  state: ExchangeState = 'unasked';
  /** Exchanges that got no valid answer. */
  failures = 0;
  /** Names the peer's policy if its policy service cannot list leaks. Otherwise "". */
  unlistedPolicy = '';
  readonly #options: PeerOptions;
  readonly #oneAtATime = oneAtATime();
  /** The applications that the peer shall look up in its policy during the next exchange. */
  readonly #appsToLookUp: string[] = [];
  #cursor: Cursor;
  #queuedExchange: Promise<void> | null = null;
  #sharedGetMeta: Promise<ResponseOf<'GetMeta'>> | null = null;
  #hurriedExchange: Promise<void> | null = null;
  #hurriedAt = -Infinity;
  #answeredAt = performance.now();
  #timer: NodeJS.Timeout | undefined;

  constructor(link: PeerLink, options: PeerOptions, leads: readonly PeerLead[] = []) {
    this.link = link;
    this.#options = options;
    const stored = leads.filter(({ url }) => url === link.url);
    this.records = new Map(stored.map((lead) => [lead.appId, lead]));
    this.#cursor = cursorAtStart(stored[0]?.rootEpoch ?? 0, NO_JOURNAL);
  }

  /**
   * The peer's records that are ahead of this KMS's own, in the form in which they are stored, so that a restart does
   * not end a refusal. At most `MAX_LEADS` are returned. Once their blocked versions add up to more than that number,
   * the remaining leaks are returned without versions.
   */
  get leads(): readonly PeerLead[] {
    const source = { url: this.link.url, rootEpoch: this.#cursor.rootEpoch };
    const ahead = [...this.records].filter(([appId, record]) => isAhead(record, this.#options.served.recordOf(appId)));
    let versionCount = 0;
    return ahead.slice(-MAX_LEADS).map(([appId, { journal = '', appEpoch, leak }]) => {
      versionCount += leak?.versions.length ?? 0;
      const storedLeak = leak && { ...leak, versions: versionCount <= MAX_LEADS ? leak.versions : [] };
      return { ...source, journal, appId, appEpoch, leak: storedLeak };
    });
  }

  /**
   * True if a rollback that is confirmed at the peer would also lower this KMS's copy of the peer's record. That holds
   * while the process that has shown the record still answers. In other
   * cases, an administrator must confirm the rollback on this KMS, which calls `forget`.
   */
  canTakeBack(appId: string): boolean {
    return this.state === 'current' && this.records.get(appId)?.journal === hex(this.#cursor.journal);
  }

  /**
   * Drops this KMS's copy of the peer's record of one application. The peer's journal is then read from the start,
   * which brings the record back if the peer still has it.
   */
  forget(appId: string): Promise<void> {
    return this.#oneAtATime(async () => {
      if (this.records.delete(appId)) this.#cursor.received = 0;
      void this.#options.onChanges([[appId, { appEpoch: 0 }]]);
    });
  }

  /** Runs an exchange, and schedules the next. Callers share an exchange that has not begun yet. Never rejects. */
  exchange(): Promise<void> {
    this.#queuedExchange ??= this.#oneAtATime(async () => {
      this.#queuedExchange = null;
      clearTimeout(this.#timer);
      if (this.#options.stopped.aborted) return;
      if (this.state === 'unasked') this.state = 'asked';
      await this.#exchangeAllPages().catch((error: unknown) => this.#noteFailure(error));
      if (this.state === 'current') this.#answeredAt = performance.now();
      this.#timer = setTimeout(() => void this.exchange(), this.#pauseMs()).unref();
    });
    return this.#queuedExchange;
  }

  /** Runs an exchange soon. However often this is called, such exchanges are `PAUSE_MS.hurried` apart. Never rejects. */
  hurry(): Promise<void> {
    const waitMs = Math.max(0, this.#hurriedAt + PAUSE_MS.hurried - performance.now());
    this.#hurriedExchange ??= delay(waitMs).then(() => {
      this.#hurriedExchange = null;
      this.#hurriedAt = performance.now();
      return this.exchange();
    });
    return this.#hurriedExchange;
  }

  /** Runs an exchange soon, in which the peer first looks this application up in its own policy. Never rejects. */
  askAbout(appId: string): Promise<void> {
    this.#appsToLookUp.push(appId);
    return this.hurry();
  }

  /** True if the last exchange has failed, or the first has not ended. */
  get isUnreachable(): boolean {
    return this.state === 'asked' || this.state === 'unreachable';
  }

  /**
   * True if this URL does not lead to a replica of its own: it is unreachable, it leads to this KMS, or it leads to the
   * same process as another of `peers`.
   */
  isMissingAmong(peers: readonly Peer[]): boolean {
    if (this.state !== 'current') return this.isUnreachable || this.state === 'self';
    return peers.some((one) => one !== this && equalBytes(one.#cursor.journal, this.#cursor.journal));
  }

  /** True while this KMS has a change of the application that the peer has not been sent. */
  lacksChangeOf(appId: string): boolean {
    return this.#options.served.journal.includes(appId, this.#cursor.sent);
  }

  /**
   * Calls the peer's GetMeta, and runs an exchange at the same time so that `records` and `state` are fresh too. Callers
   * in the same turn of the event loop share one call.
   * @throws KmsClientError
   */
  describe(): Promise<ResponseOf<'GetMeta'>> {
    return (this.#sharedGetMeta ??= nextTurn().then(async () => {
      this.#sharedGetMeta = null;
      const exchanged = this.state === 'unasked' ? Promise.resolve() : this.exchange();
      const exchangedOrLate = withTimeLimit(exchanged, PEER_PATIENCE_MS, () => undefined);
      return this.link.call('GetMeta', {}).finally(() => exchangedOrLate);
    }));
  }

  /**
   * The pause before the next exchange. It grows with the time since the peer's last answer, because a peer that stays
   * unreachable may be retired.
   */
  #pauseMs(): number {
    const sinceLastAnswer = performance.now() - this.#answeredAt;
    return Math.min(PAUSE_MS.longest, Math.max(PAUSE_MS.usual, sinceLastAnswer / 10));
  }

  /**
   * Runs one exchange. It calls the peer, one page of entries at a time, until each side has the other's changes and
   * the peer has been told every application that it shall look up.
   */
  async #exchangeAllPages(): Promise<void> {
    const { served, journal: ownJournal, keyring, onChanges, log } = this.#options;
    const roots = keyring();
    this.#resetIfRootChanged(roots);
    const journalLength = served.journal.length;
    const wanted = this.#appsToLookUp.splice(0);
    let hasMore = true;
    for (let page = 0; hasMore; page++) {
      const pageStart = this.#cursor.sent;
      const apps = changesFrom(served, pageStart, ROOM.request);
      const response = await this.#sendPage(roots, apps, wanted.splice(0, WANTED_PER_CALL));
      const isNewProcess = !equalBytes(response.journal, this.#cursor.journal);
      if (isNewProcess && page > 0)
        throw new FormatError(
          'two KMS processes have answered within one exchange: unless that replica has just restarted, its URL leads to a load balancer',
        );
      if (isNewProcess) this.#cursor = cursorAtStart(roots.currentEpoch, response.journal);
      this.unlistedPolicy = hex(response.unlistedPolicy);
      this.#cursor.received = response.position;
      // A restarted peer has not had the entries before this page, so the journal is sent again from its start.
      this.#cursor.sent = isNewProcess && pageStart > 0 ? 0 : pageStart + apps.length;
      if (equalBytes(response.journal, ownJournal)) {
        this.state = 'self';
        return this.link.hangUp();
      }
      void onChanges(this.#copyRecords(response));
      this.#blockFoundVersions(roots, response.found, pageStart);
      this.#cursor.mostSent = Math.max(this.#cursor.mostSent, this.#cursor.sent);
      hasMore = response.hasMore || this.#cursor.sent < journalLength || wanted.length > 0;
    }
    if (this.state === 'unreachable') log.info({ peer: this.link.url }, `${this.link.url} exchanges epochs again`);
    this.state = 'current';
  }

  /**
   * Starts both journals from the beginning if this KMS has changed its root since the last exchange. If the previous
   * root has leaked, the peer's records are dropped too, because the thief could have forged them.
   */
  #resetIfRootChanged(roots: Keyring): void {
    if (this.#cursor.rootEpoch < roots.firstSafeEpoch(roots.currentEpoch)) this.records.clear();
    if (this.#cursor.rootEpoch !== roots.currentEpoch) this.#cursor = cursorAtStart(roots.currentEpoch, NO_JOURNAL);
  }

  /** Sends one page of an exchange, authenticated under the current root, and returns the verified response. */
  async #sendPage(roots: Keyring, apps: SentApp[], wanted: string[]): Promise<ExchangeResponse> {
    const { journal, received: position } = this.#cursor;
    const request = { rootEpoch: roots.currentEpoch, nonce: this.#options.random(16), journal, position, apps, wanted };
    const mac = requestMac(roots.current, request);
    const response = await this.link.exchange(requestJson({ ...request, mac }));
    return readResponse(response, roots.current, mac);
  }

  /** Updates this KMS's copy of the peer's records from a response, and returns the updated records. */
  #copyRecords(response: ExchangeResponse): AppEntry[] {
    const journal = hex(response.journal);
    this.changes += response.apps.length;
    return recordsIn(response.apps).map(([appId, shown]) => {
      const previous = this.records.get(appId);
      if (!previous && this.records.size >= MAX_APPS)
        throw new FormatError(
          `the peer has more than ${MAX_APPS} applications on record, which is more than a KMS keeps track of`,
        );
      // If the process that showed a record now shows a lower one, an administrator has confirmed a rollback there.
      // Another process may merely have lost its disk, so the higher record is kept.
      const mayHaveLostRecord = previous !== undefined && previous.journal !== journal && isAhead(previous, shown);
      const record = mayHaveLostRecord ? { ...previous, ...furthest([previous, shown]) } : { ...shown, journal };
      this.records.set(appId, record);
      return [appId, record];
    });
  }

  /**
   * Blocks the versions that the peer has found in its audit logs as having got leaked keys. Such a search misses
   * releases that were under way. If the peer has searched, and this page was sent for the first time, the page is
   * therefore sent again a little later, which makes the peer search once more.
   * @param pageStart the position in this KMS's journal of the page that the peer has answered
   */
  #blockFoundVersions(roots: Keyring, found: readonly SentApp[], pageStart: number): void {
    void this.#options.served.blockVersions(roots, recordsIn(found)).catch(() => undefined);
    const wasSentFirstTime = this.#cursor.sent > this.#cursor.mostSent;
    if (found.length === 0 || !wasSentFirstTime) return;
    const rewind = async (): Promise<void> => {
      this.#cursor.sent = Math.min(this.#cursor.sent, pageStart);
    };
    setTimeout(() => void this.#oneAtATime(rewind), SECOND_SEARCH_MS).unref();
  }

  /** Only the first of several failures in a row is logged. */
  #noteFailure(error: unknown): void {
    const { stopped, log } = this.#options;
    const wasUnreachable = this.state === 'unreachable';
    this.state = 'unreachable';
    this.failures++;
    if (wasUnreachable || stopped.aborted) return;
    const { url } = this.link;
    log.warn(
      { peer: url, error: messageChain(error) },
      `${url} exchanges no epochs, so this KMS will not learn of new app epochs or leaks there. This KMS goes on serving, and keeps trying. Unless that replica is retired, check that it runs, that this KMS can reach it at that URL, and that both serve the same root`,
    );
  }
}

function cursorAtStart(rootEpoch: number, journal: Uint8Array): Cursor {
  return { rootEpoch, journal, received: 0, sent: 0, mostSent: 0 };
}
