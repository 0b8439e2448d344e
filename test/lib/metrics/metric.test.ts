import { expect, it } from 'vitest';
import { Counter } from '../../../src/lib/metrics/counter.ts';
import { DurationSummary } from '../../../src/lib/metrics/duration-summary.ts';
import { gauge, metricsText } from '../../../src/lib/metrics/metric.ts';

it('metrics are written in the text format of Prometheus', () => {
  const calls = new Counter('calls_total', 'Calls.');
  const refused = new Counter('refused_total', 'Calls refused.', [{ reason: 'full' }, { reason: 'late' }]);
  const waits = new DurationSummary('wait_seconds', 'Time calls waited.');
  refused.add({ reason: 'late' });
  refused.add({ reason: 'late' });
  refused.add({ reason: 'other' });
  waits.add(1_200);
  waits.add(300);
  expect(metricsText([calls, refused, waits, gauge('depth', 'Calls waiting.', 3), gauge('age_seconds', 'Age.', null)]))
    .toBe(`# HELP calls_total Calls.
# TYPE calls_total counter
calls_total 0
# HELP refused_total Calls refused.
# TYPE refused_total counter
refused_total{reason="full"} 0
refused_total{reason="late"} 2
refused_total{reason="other"} 1
# HELP wait_seconds Time calls waited.
# TYPE wait_seconds summary
wait_seconds_sum 1.5
wait_seconds_count 2
# HELP depth Calls waiting.
# TYPE depth gauge
depth 3
# HELP age_seconds Age.
# TYPE age_seconds gauge
`);
});

it('special characters in help and labels are escaped', () => {
  const errors = new Counter('errors_total', 'In C:\\logs,\nby "name".', []);
  errors.add({ name: 'a "b"\\c\nd', code: 'X' });
  expect(metricsText([errors])).toBe(
    [
      '# HELP errors_total In C:\\\\logs,\\nby "name".',
      '# TYPE errors_total counter',
      'errors_total{name="a \\"b\\"\\\\c\\nd",code="X"} 1',
      '',
    ].join('\n'),
  );
});
