// The ways in which Prometheus may have scraped a counter of single events. Series are in promtool's notation, with a sample for
// each minute: `0x29` is 30 samples, and `_x30` is 30 minutes without one.

export interface EventHistory {
  readonly name: string;
  readonly counts: string;
  /** `process_start_time_seconds`. The history begins at the time 0. */
  readonly starts: string;
  /** `up` of another target of the fleet. */
  readonly fleet: string;
  /** The first and the last minute in which the alert must fire. It may go on for one more. */
  readonly fires?: readonly [number, number];
}

const LAST_MINUTE = 90;
const WATCHED = '1x90';
const WATCHED_FROM_30 = '_x30 1x60';

export const EVENT_HISTORIES: readonly EventHistory[] = [
  { name: 'between two scrapes', counts: '0x29 1x60', starts: '-9000x90', fleet: WATCHED, fires: [30, 43] },
  { name: 'in a new pod', counts: '_x30 1x60', starts: '_x30 1790x60', fleet: WATCHED, fires: [30, 44] },
  { name: 'in a new fleet', counts: '_x30 1x60', starts: '_x30 1790x60', fleet: WATCHED_FROM_30, fires: [30, 44] },
  { name: 'after a long wait for keys', counts: '_x30 1x60', starts: '_x30 60x60', fleet: WATCHED, fires: [30, 44] },
  {
    name: 'in a pod that was scraped once',
    counts: '_x30 1 stale',
    starts: '_x30 1790 stale',
    fleet: WATCHED,
    fires: [30, 44],
  },
  { name: 'before and after a restart', counts: '1x90', starts: '-9000x29 1790x60', fleet: WATCHED, fires: [30, 44] },
  { name: 'in a gap', counts: '1x9 _x40 2x40', starts: '-9000x9 _x40 -9000x40', fleet: WATCHED, fires: [50, 64] },
  { name: 'none in a new pod', counts: '_x30 0x60', starts: '_x30 1790x60', fleet: WATCHED },
  { name: 'none after a restart', counts: '1x29 0x60', starts: '-9000x29 1790x60', fleet: WATCHED },
  { name: 'none in a gap', counts: '1x9 _x40 1x40', starts: '-9000x9 _x40 -9000x40', fleet: WATCHED },
  {
    name: 'none while Prometheus was down',
    counts: '1x9 _x40 1x40',
    starts: '-9000x9 _x40 -9000x40',
    fleet: '1x9 _x40 1x40',
  },
  {
    name: 'long before a Prometheus without data',
    counts: '_x31 1x59',
    starts: '_x31 -9000x59',
    fleet: WATCHED_FROM_30,
  },
];

/** A case of `promtool test rules` that looks at the alert in every minute. @param labels the counter's own */
export function eventCase(history: EventHistory, alert: string, counter: string, labels: string): object {
  const target = 'job="dstack-kms",namespace="a",instance="i"';
  const [first, last] = history.fires ?? [Infinity, Infinity];
  const minutes = Array.from({ length: LAST_MINUTE + 1 }, (_, minute) => minute);
  const firing = { labels: `{${target}${labels},severity="warning"}`, value: 1 };
  return {
    name: history.name,
    input_series: [
      { series: `${counter}{${target}${labels}}`, values: history.counts },
      { series: `process_start_time_seconds{${target}}`, values: history.starts },
      { series: 'up{job="dstack-kms",namespace="a",instance="other"}', values: history.fleet },
      { series: 'up{job="dstack-kms",namespace="b",instance="other"}', values: WATCHED },
    ],
    // Prometheus 2 has the first instant of a range in it, and Prometheus 3 does not.
    promql_expr_test: minutes
      .filter((minute) => minute !== last + 1)
      .map((minute) => ({
        expr: `sum without (alertname, alertstate) (ALERTS{alertname="${alert}",alertstate="firing"})`,
        eval_time: `${minute}m`,
        exp_samples: minute >= first && minute <= last ? [firing] : [],
      })),
  };
}
