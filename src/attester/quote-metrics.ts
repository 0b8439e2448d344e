import { Counter } from '../lib/metrics/counter.ts';
import { DurationSummary } from '../lib/metrics/duration-summary.ts';
import { gauge, type Metric } from '../lib/metrics/metric.ts';

/**
 * Reasons to refuse a request for evidence: the queue is full, the peer's share of it is full, or the request cannot be
 * served before its deadline.
 */
export type RefusalReason = 'full' | 'peer' | 'deadline';

/** Metrics of the quote service. */
export class QuoteMetrics {
  /** Requests waiting for the device. */
  waiting = 0;
  readonly waits: DurationSummary;
  readonly operations: DurationSummary;
  readonly refused: Counter<{ readonly reason: RefusalReason }>;
  readonly coalesced: Counter;
  readonly timeouts: Counter;
  readonly failures: Counter;
  readonly unexplained: Counter;
  readonly #prefix: string;

  /** @param prefix of the metrics' names; GPUs have a queue of their own */
  constructor(prefix: 'dstack_quote' | 'dstack_gpu' = 'dstack_quote') {
    this.#prefix = prefix;
    this.waits = new DurationSummary(`${prefix}_wait_seconds`, 'Time requests for evidence waited for their turn.');
    this.operations = new DurationSummary(`${prefix}_device_seconds`, 'Time the device worked on evidence.');
    this.refused = new Counter<{ readonly reason: RefusalReason }>(
      `${prefix}_refused_total`,
      'Requests for evidence refused for want of room or time.',
      [{ reason: 'full' }, { reason: 'peer' }, { reason: 'deadline' }],
    );
    this.coalesced = new Counter(
      `${prefix}_coalesced_total`,
      'Requests for evidence answered together with an identical one.',
    );
    this.timeouts = new Counter(
      `${prefix}_timeouts_total`,
      'Requests for evidence whose deadline passed while the device worked on them.',
    );
    this.failures = new Counter(`${prefix}_device_failures_total`, 'Operations of the device that failed.');
    this.unexplained = new Counter(
      `${prefix}_unexplained_total`,
      'Evidence whose registers hold more than its event log tells.',
    );
  }

  metrics(): readonly Metric[] {
    return [
      gauge(`${this.#prefix}_queue_depth`, 'Requests for evidence waiting for the device.', this.waiting),
      this.waits,
      this.operations,
      this.refused,
      this.coalesced,
      this.timeouts,
      this.failures,
      // GPUs have no event log.
      ...(this.#prefix === 'dstack_quote' ? [this.unexplained] : []),
    ];
  }
}
