import { oneAtATime } from '../../lib/async/one-at-a-time.ts';
import { messageChain } from '../../lib/errors/base.ts';
import type { Log } from '../../lib/log/log.ts';
import { isSignedBy, type LogCheckpoint } from './log-checkpoint.ts';
import { gauge, type Metric } from '../../lib/metrics/metric.ts';
import {
  alarmsIn,
  type CheckpointMemory,
  type KnownLogs,
  type PeerAlarm,
  type PeerAlarms,
  withoutAlarm,
  type PeerAddress,
} from './peer-alarms.ts';
import { MAX_PEER_CHECKPOINTS } from './read-checkpoint.ts';

/** Milliseconds for all requests to one peer. */
const PATIENCE_MS = 30_000;
/** Further requests to a URL that shows a new log, to find out whether the previous one is still behind it. */
const PROBES = 20;

export interface PeerLogsOptions {
  /** URLs of KMSs. */
  readonly peers: readonly string[];
  /** secp256k1 root public key of this KMS and its peers, hex. */
  readonly root: string;
  /** The checkpoint that a KMS shows now; null when it has none. */
  readonly ask: (url: string) => Promise<LogCheckpoint | null>;
  /** Where the checkpoints survive a restart. */
  readonly memory: CheckpointMemory;
  /** Logs of other root epochs that were found broken or replaced. A rotation clears no alarm. */
  readonly earlier?: PeerAlarms;
  /** Name of the log of this KMS, which a URL may lead to as well. */
  readonly ownLog?: () => string | undefined;
  /** True where replicas have no audit directory, and so begin a log at every start. */
  readonly logsAreTemporary?: boolean;
  readonly log: Log;
}

/**
 * Keeps the last checkpoint of the audit log of every peer, so that a peer whose log was cut, rewritten or removed is found out.
 * Responses need no verified connection: only the holders of the root can sign a checkpoint.
 */
export class PeerLogs implements PeerAlarms {
  readonly #options: PeerLogsOptions;
  /** By name of the log, the one changed last at the end. */
  readonly #known = new Map<string, LogCheckpoint>();
  /** Logs that went back. Their checkpoints are evidence, so nothing replaces them. */
  readonly #broken = new Set<string>();
  /** By URL. */
  readonly #addresses = new Map<string, PeerAddress>();
  /** Logs that have given way to another, each with its successor: a removed log leaves no other trace. */
  readonly #replaced = new Map<string, string>();
  readonly #stopped = new AbortController();
  readonly #saving = oneAtATime();
  #earlier: readonly PeerAlarm[] = [];

  constructor(options: PeerLogsOptions) {
    this.#options = options;
  }

  async load(): Promise<void> {
    const { peers, memory, log, root } = this.#options;
    this.#earlier = (await this.#options.earlier?.list()) ?? [];
    if (peers.length === 0) return;
    try {
      const { checkpoints, broken, places = [], replaced = [], successors = [] } = await memory.load();
      for (const checkpoint of [...checkpoints, ...successors])
        if (isSignedBy(root, checkpoint)) this.#known.set(checkpoint.log, checkpoint);
      for (const name of broken) if (this.#known.has(name)) this.#broken.add(name);
      for (const place of places) if (peers.includes(place.url)) this.#addresses.set(place.url, place);
      for (const entry of replaced) if (this.#known.has(entry.log)) this.#replaced.set(entry.log, entry.by);
    } catch (error) {
      log.warn({ error: messageChain(error) }, 'the last positions of the audit logs of other KMSs cannot be read');
    }
  }

  /** Without the logs that replaced another: a checkpoint of one would confirm that it is whole. */
  get checkpoints(): readonly LogCheckpoint[] {
    return [...this.#known.values()].filter(({ log }) => !this.#isSuccessor(log));
  }

  get #state(): KnownLogs {
    return {
      checkpoints: this.checkpoints,
      broken: [...this.#broken],
      places: [...this.#addresses.values()],
      replaced: [...this.#replaced].map(([log, by]) => ({ log, by })),
      successors: [...this.#known.values()].filter((checkpoint) => this.#isSuccessor(checkpoint.log)),
    };
  }

  get #alarms(): readonly PeerAlarm[] {
    return [...this.#earlier, ...alarmsIn(this.#state)];
  }

  async list(): Promise<readonly PeerAlarm[]> {
    return this.#alarms;
  }

  /** An alarm stays unless its end could be stored, since a restart would bring it back. */
  clear(name: string): Promise<void> {
    return this.#saving(async () => {
      await this.#options.earlier?.clear(name);
      this.#earlier = this.#earlier.filter(({ log }) => log !== name);
      if (!this.#alarms.some(({ log }) => log === name)) return;
      await this.#options.memory.save(withoutAlarm(this.#state, name));
      if (this.#broken.delete(name)) this.#known.delete(name);
      this.#replaced.delete(name);
    });
  }

  metrics(): readonly Metric[] {
    return [
      gauge(
        'dstack_kms_peer_audit_logs_broken',
        'Audit logs of other KMSs that have lost records which they had before.',
        new Set(this.#alarms.map(({ log }) => log)).size,
      ),
    ];
  }

  close(): void {
    this.#stopped.abort();
  }

  /** Asks every peer once. Never rejects. */
  async look(): Promise<void> {
    const { peers, ask, log, memory, root } = this.#options;
    // A KMS may have several names here, and responses overtake each other:
    // one is old only if more was known before asking.
    const before = new Map(this.#known);
    const news = await Promise.all(
      peers.map(async (url) => {
        try {
          const signal = AbortSignal.any([this.#stopped.signal, AbortSignal.timeout(PATIENCE_MS)]);
          const checkpoint = await ask(url);
          if (checkpoint === null || signal.aborted) return false;
          if (!isSignedBy(root, checkpoint)) {
            log.warn(
              { peer: url },
              `${url} shows an audit checkpoint that no KMS of this root has signed; it may serve another root epoch`,
            );
            return false;
          }
          // An administrator may have given that position up meanwhile.
          const kept = this.#known.has(checkpoint.log) ? before.get(checkpoint.log) : undefined;
          const hasMoved = await this.#follow(url, checkpoint, kept, signal);
          return this.#compare(url, checkpoint, kept) || hasMoved;
        } catch (error) {
          if (!this.#stopped.signal.aborted)
            log.info({ peer: url, error: messageChain(error) }, `the audit log of ${url} cannot be watched now`);
          return false;
        }
      }),
    );
    if (!news.includes(true)) return;
    await this.#saving(() => memory.save(this.#state)).catch((error: unknown) => {
      log.warn({ error: messageChain(error) }, 'the positions of the audit logs of other KMSs are kept in memory only');
    });
  }

  /**
   * True when there is something new to keep.
   * @param kept position of the same log that was known before `url` was asked
   */
  #compare(url: string, seen: LogCheckpoint, kept: LogCheckpoint | undefined): boolean {
    const { log } = this.#options;
    const latest = this.#known.get(seen.log);
    if (this.#broken.has(seen.log) || (kept?.count === seen.count && kept.head === seen.head)) return false;
    if (kept !== undefined && seen.count <= kept.count) {
      this.#broken.add(seen.log);
      log.error(
        { peer: url, log: seen.log, kept: kept.count, keptTime: kept.time, shown: seen.count, shownTime: seen.time },
        `the audit log of ${url} was cut or rewritten: it had ${kept.count} records and now shows ${seen.count}`,
      );
      return true;
    }
    if (latest !== undefined && seen.count <= latest.count) return false;
    this.#keep(seen);
    return true;
  }

  /** Notes which log `url` leads to. True when there is something new to keep. */
  async #follow(
    url: string,
    seen: LogCheckpoint,
    kept: LogCheckpoint | undefined,
    signal: AbortSignal,
  ): Promise<boolean> {
    const { log, ownLog, logsAreTemporary = false } = this.#options;
    // An old response that somebody repeats does not bring a log back.
    if (kept !== undefined && seen.count < kept.count) return false;
    const address = this.#addresses.get(url);
    const previous = address === undefined ? undefined : this.#known.get(address.log);
    if (
      address === undefined ||
      previous === undefined ||
      previous.log === seen.log ||
      (address.isShared && kept !== undefined)
    )
      return this.#shows(url, seen.log, false);
    const fields = { peer: url, before: previous.log, now: seen.log };
    const isBack = this.#replaced.has(seen.log) || [previous.log, seen.log].includes(ownLog?.() ?? '');
    const isShared = isBack || (await this.#stillShows(url, previous, signal));
    const text = `${url} has begun another audit log; the last one had ${previous.count} records`;
    if (isShared) log.info(fields, `${url} also leads to another replica, with an audit log of its own`);
    else if (this.#stopped.signal.aborted) return false;
    else if (address.isShared || logsAreTemporary) log.warn(fields, text);
    else {
      this.#replaced.set(previous.log, seen.log);
      log.error(fields, text);
    }
    return this.#shows(url, seen.log, isShared);
  }

  /** Notes that `url` shows a log with all its known records, which is therefore not gone. True when that is news. */
  #shows(url: string, log: string, isShared: boolean): boolean {
    const before = this.#addresses.get(url);
    const address = { url, log, isShared: isShared || before?.isShared === true };
    this.#addresses.set(url, address);
    return this.#replaced.delete(log) || before?.log !== log || before.isShared !== address.isShared;
  }

  #isSuccessor(log: string): boolean {
    return [...this.#replaced.values()].includes(log);
  }

  /** Behind a load balancer, a new log is that of another replica as long as the previous one is still shown. */
  async #stillShows(url: string, previous: LogCheckpoint, signal: AbortSignal): Promise<boolean> {
    const { ask, root } = this.#options;
    for (let probe = 0; probe < PROBES && !signal.aborted; probe++) {
      const seen = await ask(url).catch(() => null);
      if (seen?.log === previous.log && seen.count >= previous.count && isSignedBy(root, seen)) return true;
    }
    return false;
  }

  #keep(checkpoint: LogCheckpoint): void {
    this.#known.delete(checkpoint.log);
    this.#known.set(checkpoint.log, checkpoint);
    const oldest = [...this.#known.keys()].find((name) => !this.#broken.has(name) && !this.#replaced.has(name));
    if (this.#known.size > MAX_PEER_CHECKPOINTS && oldest !== undefined) this.#known.delete(oldest);
  }
}
