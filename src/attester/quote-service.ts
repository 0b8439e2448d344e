import { abandoned, EvidenceSourceError } from '../lib/errors/evidence-source-error.ts';
import type { EvidenceOptions, Requester } from '../attestation/evidence/evidence-source.ts';
import { NestedLanes } from '../lib/async/fair-lanes.ts';
import { type Ahead, busy, QuoteAdmission, type QuoteLimits } from './quote-admission.ts';
import type { QuoteMetrics } from './quote-metrics.ts';
import { type Awaiting, outcomeOf, settle } from './quote-outcome.ts';

export interface QuoteServiceOptions extends QuoteLimits {
  /** Monotonic clock in milliseconds. */
  readonly now: () => number;
  readonly metrics: QuoteMetrics;
}

/** One operation of the device. */
export interface DeviceRequest<T> {
  /** Requests with one key are the same and share one operation. */
  readonly key: string;
  /** Must settle: the device counts as busy until then. */
  readonly task: () => Promise<T>;
}

/** Requester of calls that name none. */
const INTERNAL: Requester = { fairnessKey: 'internal', waitMs: null };

interface Waiting extends Awaiting {
  readonly requester: Requester;
  /** Milliseconds of the clock. */
  readonly since: number;
  readonly deadline: number;
}

/** An operation, waiting or running, and the callers that share its result. */
interface Flight {
  readonly key: string;
  lane: readonly string[];
  readonly task: () => Promise<unknown>;
  readonly callers: Set<Waiting>;
  /** Milliseconds of the clock; null while the operation waits. */
  begunAt: number | null;
}

/**
 * The queue for one device, which serves one operation at a time. Every caller gets an answer or, by its deadline, an
 * error.
 *
 * - Peers take turns, and all strangers count as one. A peer's requests in one lane are served in order.
 * - A caller that cannot be served in time, judged by recent device times, is refused at once.
 * - Identical requests in flight share one operation and get copies of its result. A caller that leaves does not affect
 *   the others. An operation that has begun keeps the device until it ends, even if nobody waits for it any more.
 */
export class QuoteService {
  readonly #options: QuoteServiceOptions;
  readonly #lanes = new NestedLanes<Flight>();
  readonly #flights = new Map<string, Flight>();
  readonly #admission: QuoteAdmission;
  #running: Flight | null = null;

  constructor(options: QuoteServiceOptions) {
    this.#options = options;
    this.#admission = new QuoteAdmission(options);
  }

  /**
   * @throws EvidenceSourceError DEVICE_BUSY when there is no room or the operation cannot begin in time, DEVICE_TIMEOUT
   *   when the deadline passes after it began or `signal` aborts; else what the task throws
   */
  ask<T>(request: DeviceRequest<T>, { signal, requester = INTERNAL }: EvidenceOptions = {}): Promise<T> {
    const { fairnessKey: peer, strangers, waitMs } = requester;
    const lane = strangers === undefined ? [peer] : ['strangers', strangers, peer];
    if (signal?.aborted === true) return Promise.reject(abandoned(signal.reason));
    const since = this.#options.now();
    const patience = this.#admission.patience(waitMs);
    const joined = this.#flights.get(request.key);
    const refusal = this.#admission.refusal(requester, patience, joined ? null : this.#ahead(lane, since));
    if (refusal !== null) {
      this.#options.metrics.refused.add({ reason: refusal });
      return Promise.reject(busy(refusal));
    }
    if (joined !== undefined) this.#options.metrics.coalesced.add();
    const flight = joined ?? { key: request.key, task: request.task, lane, callers: new Set<Waiting>(), begunAt: null };
    const answer = this.#join(flight, { requester, since, deadline: since + patience }, signal) as Promise<T>;
    // A process does not wait in the strangers' lane because one of them has asked for the same.
    const isPromoted =
      joined !== undefined && lane.length < joined.lane.length && this.#lanes.remove(joined.lane, joined);
    if (isPromoted) flight.lane = lane;
    if (joined === undefined || isPromoted) this.#enqueue(flight);
    return answer;
  }

  /** Work queued ahead of a new request; null while the device is idle. */
  #ahead(lane: readonly string[], now: number): Ahead | null {
    if (this.#running === null) return null;
    return {
      workedMs: now - (this.#running.begunAt ?? now),
      operations: this.#lanes.ahead(lane, this.#running.lane[0]),
    };
  }

  #join(
    flight: Flight,
    who: Pick<Waiting, 'requester' | 'since' | 'deadline'>,
    signal: AbortSignal | undefined,
  ): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const stay = (): void => {
        clearTimeout(timer);
        signal?.removeEventListener('abort', onAbort);
        this.#admission.leave(who.requester);
      };
      const caller: Waiting = {
        ...who,
        resolve: (value) => {
          stay();
          resolve(value);
        },
        reject: (error) => {
          stay();
          reject(error);
        },
      };
      const onAbort = (): void => this.#leave(flight, caller, abandoned(signal?.reason));
      const timer = setTimeout(() => this.#leave(flight, caller, this.#tooLate(flight)), who.deadline - who.since);
      signal?.addEventListener('abort', onAbort, { once: true });
      this.#admission.enter(who.requester);
      flight.callers.add(caller);
    });
  }

  #tooLate(flight: Flight): EvidenceSourceError {
    const { metrics } = this.#options;
    if (flight.begunAt === null) {
      metrics.refused.add({ reason: 'deadline' });
      return busy('deadline');
    }
    metrics.timeouts.add();
    return new EvidenceSourceError('DEVICE_TIMEOUT', 'the device did not answer in time');
  }

  #leave(flight: Flight, caller: Waiting, error: EvidenceSourceError): void {
    if (!flight.callers.delete(caller)) return;
    if (flight.callers.size === 0 && flight.begunAt === null) {
      this.#lanes.remove(flight.lane, flight);
      this.#flights.delete(flight.key);
      this.#options.metrics.waiting = this.#lanes.size;
    }
    caller.reject(error);
  }

  #enqueue(flight: Flight): void {
    this.#flights.set(flight.key, flight);
    if (this.#running === null) this.#begin(flight);
    else this.#lanes.add(flight.lane, flight);
    this.#options.metrics.waiting = this.#lanes.size;
  }

  #next(served: Flight): void {
    // Callers that can no longer be served in time leave first. In its turn, a refusal would cost the lane that turn.
    const until = this.#options.now() + this.#admission.usualMs;
    for (const flight of this.#flights.values())
      for (const caller of flight.callers)
        if (caller.deadline < until) this.#leave(flight, caller, this.#tooLate(flight));
    const flight = this.#lanes.take(served.lane[0]);
    if (flight !== undefined) this.#begin(flight);
    this.#options.metrics.waiting = this.#lanes.size;
  }

  #begin(flight: Flight): void {
    const { now, metrics } = this.#options;
    const begunAt = now();
    this.#running = flight;
    flight.begunAt = begunAt;
    for (const { since } of flight.callers) metrics.waits.add(begunAt - since);
    void this.#finish(flight, begunAt);
  }

  async #finish(flight: Flight, begunAt: number): Promise<void> {
    const { now, metrics } = this.#options;
    const outcome = await outcomeOf(flight.task);
    const ms = now() - begunAt;
    metrics.operations.add(ms);
    if (outcome.ok) this.#admission.worked(ms);
    else metrics.failures.add();
    this.#running = null;
    this.#flights.delete(flight.key);
    // The next operation begins before the callers of this one continue.
    this.#next(flight);
    settle(flight.callers, outcome);
    // A Map's outgrown tables keep their entries until a full collection, and the callers hold whole requests.
    flight.callers.clear();
  }
}
