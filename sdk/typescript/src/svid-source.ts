import { DstackError } from './dstack-error.ts';
import { askWhyOverdue, overdueError, overdueAt } from './overdue-renewal.ts';
import type { Svid } from './svid.ts';
import { AgentAwaited, fetchSvids } from './workload-api.ts';

/** Milliseconds before the agent is asked again. It asks the KMS at its own pace, so this costs only a local call. */
const PAUSE = { first: 100, most: 2_000 };
/** The failures that the first call waits out: those of an agent that is starting or busy. */
const PASSING = new Set([
  'NOT_READY',
  'RESOURCE_EXHAUSTED',
  'DEADLINE_EXCEEDED',
  'ECONNREFUSED',
  'ECONNRESET',
  'EPIPE',
]);
/** A timer of Node that is set for longer fires at once. */
const LONGEST_TIMER_MS = 2 ** 31 - 1;

/** Runs `action` at a time in unix milliseconds, and keeps no process alive. */
export function at(time: number, action: () => void): NodeJS.Timeout {
  return setTimeout(action, Math.min(Math.max(0, time - Date.now()), LONGEST_TIMER_MS)).unref();
}

export interface SvidListeners {
  /** There is another SVID or bundle, or none any more. */
  readonly onChange: () => void;
  /** Called once for each kind of failure in a row, and once for each overdue renewal, after the start. */
  readonly onError: (error: DstackError) => void;
}

/** Follows the agent's stream of SVIDs, and opens it again whenever it ends. */
export class SvidSource {
  readonly #endpoint: string | undefined;
  readonly #listeners: SvidListeners;
  readonly #watchers = new Set<() => void>();
  #svid: Svid | null = null;
  #failure: DstackError | null = null;
  #reported = '';
  #pause = PAUSE.first;
  #stream = new AbortController();
  #retry: NodeJS.Timeout | undefined;
  #expiry: NodeJS.Timeout | undefined;
  #overdue: NodeJS.Timeout | undefined;
  /** What the agent has said about the renewal of the present or last SVID. */
  #delay: DstackError | null = null;
  #starting: { resolve(): void; reject(error: DstackError): void } | null = null;
  #isClosed = false;

  constructor(endpoint: string | undefined, listeners: SvidListeners) {
    this.#endpoint = endpoint;
    this.#listeners = listeners;
  }

  /** Waits for the first SVID. After a rejection nothing is left running. */
  async start(timeoutMs: number): Promise<void> {
    let deadline: NodeJS.Timeout | undefined;
    try {
      await new Promise<void>((resolve, reject) => {
        this.#starting = { resolve, reject };
        const late = new DstackError('TIMEOUT', `the guest agent sent no SVID in ${timeoutMs} ms`);
        deadline = setTimeout(() => reject(this.#failure ?? late), Math.min(timeoutMs, LONGEST_TIMER_MS));
        void this.#follow();
      });
    } catch (error) {
      this.close();
      throw error;
    } finally {
      this.#starting = null;
      clearTimeout(deadline);
    }
  }

  /** null while there is no valid one. */
  get svid(): Svid | null {
    return this.#svid !== null && Date.now() < this.#svid.notAfter ? this.#svid : null;
  }

  /** Calls `watcher`, which must not throw, after each change of `svid`. Returns the function that ends that. */
  watch(watcher: () => void): () => void {
    this.#watchers.add(watcher);
    return () => void this.#watchers.delete(watcher);
  }

  /** Why `svid` is null. */
  noSvid(): DstackError {
    if (this.#isClosed) return new DstackError('NOT_READY', 'these credentials are closed: call mutualTls again');
    const cause = this.#failure ?? this.#delay;
    const reason = cause?.message ?? 'the guest agent has not renewed it';
    return new DstackError(
      'NOT_READY',
      `this application has no valid SVID, so it refuses every connection: ${reason}`,
      { cause },
    );
  }

  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#retry);
    this.#stream.abort();
    this.#replace(null);
  }

  async #follow(): Promise<void> {
    this.#stream = new AbortController();
    const { signal } = this.#stream;
    let hasAnswered = false;
    try {
      for await (const svid of fetchSvids(this.#endpoint, signal)) {
        if (signal.aborted) break;
        this.#accept(svid);
        hasAnswered = true;
      }
    } catch (error) {
      if (!signal.aborted) this.#fail(error as DstackError, hasAnswered);
    }
    if (this.#isClosed) return;
    this.#retry = at(Date.now() + this.#pause, () => void this.#follow());
    this.#pause = Math.min(2 * this.#pause, PAUSE.most);
  }

  #accept(svid: Svid): void {
    if (svid.notAfter <= Date.now()) {
      // The agent knows the KMS's time only to the second, so it may offer an overdue SVID just after its end.
      if (this.#delay !== null) throw this.#delay;
      const end = new Date(svid.notAfter).toISOString();
      throw new DstackError(
        'NOT_READY',
        `the guest agent's SVID ended at ${end}: compare the clocks of this machine and the KMS`,
      );
    }
    this.#failure = null;
    this.#reported = '';
    this.#pause = PAUSE.first;
    this.#replace(svid);
    this.#starting?.resolve();
  }

  #fail(error: DstackError, hasAnswered: boolean): void {
    this.#failure = error;
    // The KMS refuses this application. After any other failure, the SVID serves until it expires.
    if (error.code === 'MEASUREMENT_NOT_FOUND') this.#replace(null);
    if (this.#starting !== null) {
      const isPassing =
        error instanceof AgentAwaited || PASSING.has(error.code) || PASSING.has(Object(error.cause).code);
      if (!isPassing) this.#starting.reject(error);
      return;
    }
    // A stream that worked and can be opened again at once is no failure.
    if (!hasAnswered) this.#report(error);
  }

  #replace(svid: Svid | null): void {
    // A new bundle, or a stream that was opened again, comes with the same certificate.
    if (svid?.notAfter !== this.#svid?.notAfter) this.#expectRenewal(svid);
    this.#svid = svid;
    clearTimeout(this.#expiry);
    if (svid !== null) this.#expiry = at(svid.notAfter, () => this.#expire());
    this.#listeners.onChange();
    for (const watcher of this.#watchers) watcher();
  }

  #expectRenewal(svid: Svid | null): void {
    clearTimeout(this.#overdue);
    if (svid === null) return;
    this.#delay = null;
    this.#overdue = at(overdueAt(svid), () => void this.#reportOverdue(svid));
  }

  async #reportOverdue(svid: Svid): Promise<void> {
    const answer = await askWhyOverdue(this.#endpoint, svid);
    if (this.svid?.notAfter !== svid.notAfter) return;
    // The agent has a newer one, so the stream hangs.
    if (answer === 'renewed') return this.#stream.abort();
    this.#delay = answer;
    const error = overdueError(svid, answer);
    queueMicrotask(() => this.#listeners.onError(error));
  }

  #expire(): void {
    // The timer does not follow the wall clock, which may have been set back.
    if (this.svid !== null) return this.#replace(this.svid);
    this.#replace(null);
    this.#reported = '';
    this.#report(this.noSvid());
    // The reason that the agent gives next may have the same code.
    if (this.#failure === null) this.#reported = '';
    // The stream may hang.
    this.#stream.abort();
  }

  #report(error: DstackError): void {
    if (this.#reported === error.code) return;
    this.#reported = error.code;
    // What the listener throws must not end the renewals.
    queueMicrotask(() => this.#listeners.onError(error));
  }
}
