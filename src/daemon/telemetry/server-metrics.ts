import type { Shares, SharesUsage, WatchShares } from '../../http/caller/shares.ts';
import type { BuildVersion } from '../../lib/files/build-version.ts';
import type { Audit, AuditRecord } from '../../http/audit-record.ts';
import { DurationHistogram } from '../../lib/metrics/duration-histogram.ts';
import type { Metric, Sample } from '../../lib/metrics/metric.ts';

interface Count {
  readonly labels: { readonly method: string; readonly protocol: string; readonly code: string };
  value: number;
}

/** The metrics of every service. Methods are those of our tables, so no client can add a time series. */
export class ServerMetrics {
  readonly #build: Sample;
  readonly #durations = new DurationHistogram(
    'dstack_call_duration_seconds',
    'Time from the headers of a request to its answer.',
    'method',
  );
  /** By method. Searching its few entries is cheaper than making a key for every call. */
  readonly #counts = new Map<string, Count[]>();
  readonly #shares = new Map<string, Shares>();

  constructor(component: 'agent' | 'kms' | 'verifier', { version, rev }: BuildVersion) {
    this.#build = { labels: { component, version, revision: rev }, value: 1 };
  }

  /** For the public listener. */
  readonly watchShares: WatchShares = (resource, shares) => void this.#shares.set(resource, shares);

  /** Measures each call, and passes it on. */
  counting(audit: Audit): Audit {
    return (record, error) => {
      this.#countOf(record).value++;
      this.#durations.add(record.procedure, record.durationMs);
      audit(record, error);
    };
  }

  metrics(): readonly Metric[] {
    const byResource = (field: keyof SharesUsage, labels = {}): Sample[] =>
      [...this.#shares].map(([resource, { usage }]) => ({ labels: { resource, ...labels }, value: usage[field] }));
    return [
      { name: 'dstack_build_info', help: 'Version of this program.', type: 'gauge', samples: [this.#build] },
      {
        name: 'dstack_calls_total',
        help: 'Finished calls.',
        type: 'counter',
        samples: [...this.#counts.values()].flat(),
      },
      this.#durations,
      {
        name: 'dstack_listener_in_use',
        help: 'Connections, calls, streams and body bytes that callers of the public listener hold.',
        type: 'gauge',
        samples: (['attested', 'unattested'] as const).flatMap((caller) => byResource(caller, { caller })),
      },
      {
        name: 'dstack_listener_limit',
        help: 'Limit of each. Attested and unattested callers can each have three quarters.',
        type: 'gauge',
        samples: byResource('limit'),
      },
      {
        name: 'dstack_listener_limit_hits_total',
        help: "Times that a limit or a peer's share of it was reached.",
        type: 'counter',
        samples: byResource('refused'),
      },
    ];
  }

  #countOf({ procedure: method, door: protocol, code }: AuditRecord): Count {
    const counts = this.#counts.get(method) ?? [];
    for (const count of counts) if (count.labels.code === code && count.labels.protocol === protocol) return count;
    const count = { labels: { method, protocol, code }, value: 0 };
    this.#counts.set(method, [...counts, count]);
    return count;
  }
}
