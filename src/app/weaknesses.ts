import { type Weakness, weaknessLine } from '../daemon/config/weakness.js';
import type { Log } from '../lib/log/log.js';
import type { Metric } from '../lib/metrics/metric.js';

export function logWeaknesses(weaknesses: readonly Weakness[], log: Log): void {
  for (const weakness of weaknesses)
    log[weakness.accepted ? 'info' : 'warn']({ weakness: weakness.id }, weaknessLine(weakness));
}

export function weaknessGauge(weaknesses: readonly Weakness[]): Metric {
  return {
    name: 'dstack_weakness',
    help: 'A protection that the configuration lacks.',
    type: 'gauge',
    samples: weaknesses.map(({ id, accepted }) => ({ labels: { id, accepted: String(accepted) }, value: 1 })),
  };
}
