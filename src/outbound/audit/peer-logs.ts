import { messageChain } from '../../errors/base.js';
import { isSignedBy, type LogCheckpoint } from '../../kms/log-checkpoint.js';
import { gauge, type Metric } from '../../metrics/metric.js';
import type { ProcessLog } from './audit-log.js';
import { MAX_PEER_CHECKPOINTS } from './read-checkpoint.js';

/** Milliseconds between two rounds. */
const ROUND_MS = 60_000;
/** Further questions to a URL that shows a new log, to find out whether the previous one is still behind it. */
const PROBES = 20;

export interface PeerLogsOptions {
  /** URLs of KMSs. */
  readonly peers: readonly string[];
  /** secp256k1 root public key of this KMS and its peers, hex. */
  readonly root: string;
  /** The checkpoint that a KMS shows now; null when it has none. */
  readonly ask: (url: string, signal: AbortSignal) => Promise<LogCheckpoint | null>;
  /** Where the checkpoints survive a restart. */
  readonly memory: CheckpointMemory;
  readonly log: ProcessLog;
}

export interface KnownLogs {
  /** The last position of each log, or that from which it went back. */
  readonly checkpoints: readonly LogCheckpoint[];
  /** Names of logs that went back. */
  readonly broken: readonly string[];
}

export interface CheckpointMemory {
  load(): Promise<KnownLogs>;
  save(known: KnownLogs): Promise<void>;
}

/**
 * Keeps the last checkpoint of the audit log of every peer, so that a peer whose log was cut or rewritten is found out.
 * Answers need no verified connection: only the holders of the root can sign a checkpoint.
 */
export class PeerLogs {
  readonly #options: PeerLogsOptions;
  /** By name of the log, the one changed last at the end. */
  readonly #known = new Map<string, LogCheckpoint>();
  /** Logs that went back. Their checkpoints are evidence, so nothing replaces them. */
  readonly #broken = new Set<string>();
  /** Name of the log that a URL showed last. */
  readonly #shown = new Map<string, string>();
  readonly #stopped = new AbortController();
  #timer: NodeJS.Timeout | undefined;

  constructor(options: PeerLogsOptions) {
    this.#options = options;
  }

  async start(): Promise<void> {
    const { peers, memory, log, root } = this.#options;
    if (peers.length === 0) return;
    try {
      const { checkpoints, broken } = await memory.load();
      for (const checkpoint of checkpoints)
        if (isSignedBy(root, checkpoint)) this.#known.set(checkpoint.log, checkpoint);
      for (const name of broken) if (this.#known.has(name)) this.#broken.add(name);
    } catch (error) {
      log.warn({ error: messageChain(error) }, 'the last positions of the audit logs of other KMSs cannot be read');
    }
    this.#timer = setInterval(() => void this.look(), ROUND_MS).unref();
    void this.look();
  }

  get checkpoints(): readonly LogCheckpoint[] {
    return [...this.#known.values()];
  }

  metrics(): readonly Metric[] {
    return [
      gauge(
        'dstack_kms_peer_audit_logs_broken',
        'Audit logs of other KMSs that have lost records which they had before.',
        this.#broken.size,
      ),
    ];
  }

  close(): void {
    clearInterval(this.#timer);
    this.#stopped.abort();
  }

  /** Asks every peer once. Never rejects. */
  async look(): Promise<void> {
    const { peers, ask, log, memory } = this.#options;
    // A KMS may have several names here, and answers overtake each other: one is old only if more was known before asking.
    const before = new Map(this.#known);
    const news = await Promise.all(
      peers.map(async (url) => {
        try {
          const signal = AbortSignal.any([this.#stopped.signal, AbortSignal.timeout(ROUND_MS / 2)]);
          const checkpoint = await ask(url, signal);
          if (checkpoint === null) return false;
          const previous = this.#shown.get(url);
          const isUnknown = !this.#known.has(checkpoint.log);
          const isNews = this.#compare(url, checkpoint, before.get(checkpoint.log));
          if (isNews && isUnknown && previous !== undefined)
            await this.#reportNewLog(url, previous, checkpoint.log, signal);
          return isNews;
        } catch (error) {
          if (!this.#stopped.signal.aborted)
            log.info({ peer: url, error: messageChain(error) }, `the audit log of ${url} cannot be watched now`);
          return false;
        }
      }),
    );
    if (!news.includes(true)) return;
    const known = { checkpoints: this.checkpoints, broken: [...this.#broken] };
    await memory.save(known).catch((error: unknown) => {
      log.warn({ error: messageChain(error) }, 'the positions of the audit logs of other KMSs are kept in memory only');
    });
  }

  /**
   * True when there is something new to keep.
   * @param kept position of the same log that was known before `url` was asked
   */
  #compare(url: string, seen: LogCheckpoint, kept: LogCheckpoint | undefined): boolean {
    const { root, log } = this.#options;
    if (!isSignedBy(root, seen)) {
      log.warn({ peer: url }, `${url} shows an audit checkpoint that no KMS of this root has signed`);
      return false;
    }
    const latest = this.#known.get(seen.log);
    this.#shown.set(url, seen.log);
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

  /** Behind a load balancer, a new log is that of another replica as long as the previous one is still shown. */
  async #reportNewLog(url: string, before: string, now: string, signal: AbortSignal): Promise<void> {
    const { ask, root, log } = this.#options;
    const fields = { peer: url, before, now };
    const count = this.#known.get(before)?.count ?? 0;
    for (let probe = 0; probe < PROBES && !signal.aborted; probe++) {
      const seen = await ask(url, signal).catch(() => null);
      if (seen?.log !== before || seen.count < count || !isSignedBy(root, seen)) continue;
      log.info(fields, `${url} also leads to another replica, with an audit log of its own`);
      return;
    }
    log.warn(fields, `${url} has begun another audit log; the last one had ${count} records`);
  }

  #keep(checkpoint: LogCheckpoint): void {
    this.#known.delete(checkpoint.log);
    this.#known.set(checkpoint.log, checkpoint);
    const oldest = [...this.#known.keys()].find((name) => !this.#broken.has(name));
    if (this.#known.size > MAX_PEER_CHECKPOINTS && oldest !== undefined) this.#known.delete(oldest);
  }
}
