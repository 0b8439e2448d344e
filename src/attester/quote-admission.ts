import type { Requester } from '../attestation/evidence/evidence-source.ts';
import { EvidenceSourceError } from '../lib/errors/evidence-source-error.ts';
import type { RefusalReason } from './quote-metrics.ts';

/** Limits of the queue for a device. */
export interface QuoteLimits {
  /** Callers that wait or are being served at any one time, over all peers. Each group of strangers is counted apart. */
  readonly maxCallers: number;
  /** The same for one peer. */
  readonly maxCallersPerPeer: number;
  /** Milliseconds a caller without a deadline of its own waits. */
  readonly waitMs: number;
}

/** Time kept free to send a refusal before the caller's deadline; at most a tenth of the caller's wait. */
const ANSWER_MARGIN_MS = 250;

/** Weight of the newest operation in the running mean of device times. */
const NEWEST = 0.3;

/** Work queued ahead of a new caller. */
export interface Ahead {
  /** Milliseconds since the running operation began. */
  readonly workedMs: number;
  /** Waiting operations that would be served first. */
  readonly operations: number;
}

/**
 * Admission control of the queue: counts its callers, and refuses those that cannot be served in time, judged by recent
 * device times.
 */
export class QuoteAdmission {
  readonly #limits: QuoteLimits;
  /** By group, and by peer within it. */
  readonly #callers = new Map<string, number>();
  /** 0 before the first operation. */
  #usualMs = 0;

  constructor(limits: QuoteLimits) {
    this.#limits = limits;
  }

  /** Running mean of recent device times in milliseconds; 0 before the first operation. */
  get usualMs(): number {
    return this.#usualMs;
  }

  /** Records a successful operation that took `ms` milliseconds. */
  worked(ms: number): void {
    this.#usualMs = this.#usualMs === 0 ? ms : this.#usualMs * (1 - NEWEST) + ms * NEWEST;
  }

  /**
   * Milliseconds after which a caller without an answer gets an error.
   * @param waitMs the caller's own limit, or null
   */
  patience(waitMs: number | null): number {
    const patience = waitMs ?? this.#limits.waitMs;
    return patience - Math.min(ANSWER_MARGIN_MS, patience / 10);
  }

  /**
   * The reason to refuse a caller, or null.
   * @param patienceMs see `patience`
   * @param ahead null when the wait needs no estimate: the device is idle, and may be faster than recently, or an
   *   identical request is in flight
   */
  refusal(requester: Requester, patienceMs: number, ahead: Ahead | null): RefusalReason | null {
    const [ofGroup = 0, ofPeer = 0] = countedAs(requester).map((key) => this.#callers.get(key));
    if (ofGroup >= this.#limits.maxCallers) return 'full';
    if (ofPeer >= this.#limits.maxCallersPerPeer) return 'peer';
    if (ahead === null) return null;
    const until = Math.max(0, this.#usualMs - ahead.workedMs) + (ahead.operations + 1) * this.#usualMs;
    return until > patienceMs ? 'deadline' : null;
  }

  enter(requester: Requester): void {
    this.#count(requester, 1);
  }

  leave(requester: Requester): void {
    this.#count(requester, -1);
  }

  #count(requester: Requester, by: 1 | -1): void {
    for (const key of countedAs(requester)) {
      const count = (this.#callers.get(key) ?? 0) + by;
      if (count === 0) this.#callers.delete(key);
      else this.#callers.set(key, count);
    }
  }
}

const countedAs = ({ strangers, fairnessKey }: Requester): string[] => [
  strangers ?? 'own',
  `${strangers ?? 'own'}: ${fairnessKey}`,
];

const BUSY_TEXT: Readonly<Record<RefusalReason, string>> = {
  full: 'too many requests are waiting for the device already',
  peer: 'too many requests of this caller are waiting for the device already',
  deadline: 'the device is busy and cannot serve the request before its deadline',
};

/** Error for a caller the queue refuses. */
export function busy(reason: RefusalReason): EvidenceSourceError {
  return new EvidenceSourceError('DEVICE_BUSY', BUSY_TEXT[reason]);
}
