import { processExposition } from '../../verifier/handlers/process-exposition.ts';
import type { Readiness, ReadinessReport } from '../health/readiness.ts';
import { gauge, type Metric, metricsText } from '../../lib/metrics/metric.ts';

/** `/metrics` of a KMS: `own`, its readiness, and prom-client's metrics of the process. */
export function kmsExposition(
  own: () => readonly Metric[],
  readiness: Pick<Readiness, 'report'>,
): { text(): Promise<string> } {
  return {
    async text() {
      const [report, ofProcess] = await Promise.all([readiness.report(), processExposition()]);
      return metricsText([...own(), ...readinessMetrics(report)]) + ofProcess;
    },
  };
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
