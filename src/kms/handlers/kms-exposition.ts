import { collectDefaultMetrics, Registry } from 'prom-client';
import { Recent } from '../../lib/async/recent.js';
import type { Readiness, ReadinessReport } from '../readiness/readiness.js';
import { gauge, type Metric, metricsText } from '../../lib/metrics/metric.js';

let registry: Registry | undefined;

/** prom-client's sample for the mean of no observations. Not every reader knows that spelling. */
const NO_VALUE = /^\w+ Nan\n/gm;

/** Anybody may scrape, and collecting lists every file descriptor. With none to spare it fails; the rest is still served. */
const processText = new Recent(() => (registry ??= processRegistry()).metrics().catch(() => ''), { maxAgeMs: 1_000 });

/** `/metrics` of a KMS: `own`, its readiness, and prom-client's metrics of the process. */
export function kmsExposition(
  own: () => readonly Metric[],
  readiness: Pick<Readiness, 'report'>,
): { text(): Promise<string> } {
  return {
    async text() {
      const [report, ofProcess] = await Promise.all([readiness.report(), processText.get()]);
      return metricsText([...own(), ...readinessMetrics(report)]) + ofProcess.replace(NO_VALUE, '');
    },
  };
}

/** Its observers run for the rest of the process, so they start with the first scrape. */
function processRegistry(): Registry {
  const register = new Registry();
  collectDefaultMetrics({ register });
  // Gauges that are named like counters, which promtool rejects. Each is the sum of another.
  for (const kind of ['handles', 'requests', 'resources']) register.removeSingleMetric(`nodejs_active_${kind}_total`);
  return register;
}

function readinessMetrics({ ready, checks }: ReadinessReport): readonly Metric[] {
  return [
    gauge('dstack_kms_ready', '1 when /ready answers 200.', Number(ready)),
    {
      name: 'dstack_kms_readiness_check',
      help: '1 for the current status of each check behind /ready.',
      type: 'gauge',
      samples: checks.flatMap((check) =>
        ['ok', 'warning', 'failed'].map((status) => ({
          labels: { check: check.name, status },
          value: Number(check.status === status),
        })),
      ),
    },
  ];
}
