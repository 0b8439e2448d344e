import type { Metric, Sample } from './metric.ts';

/** Seconds: from a key that an agent derives to the deadline of a call. */
const BOUNDS = [0.0001, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30];

/** Durations by one label. Not prom-client's: that library does not fit the agent's memory. */
export class DurationHistogram implements Metric {
  readonly name: string;
  readonly help: string;
  readonly type = 'histogram';
  readonly #label: string;
  readonly #series = new Map<string, { readonly counts: Float64Array; sum: number }>();

  constructor(name: string, help: string, label: string) {
    this.name = name;
    this.help = help;
    this.#label = label;
  }

  /** Adds an operation that took `ms` milliseconds. */
  add(labelValue: string, ms: number): void {
    let series = this.#series.get(labelValue);
    if (series === undefined)
      this.#series.set(labelValue, (series = { counts: new Float64Array(BOUNDS.length + 1), sum: 0 }));
    const seconds = ms / 1000;
    let bucket = 0;
    while (seconds > (BOUNDS[bucket] ?? Number.POSITIVE_INFINITY)) bucket++;
    series.counts[bucket] = (series.counts[bucket] ?? 0) + 1;
    series.sum += seconds;
  }

  get samples(): readonly Sample[] {
    return [...this.#series].flatMap(([labelValue, { counts, sum }]): Sample[] => {
      const labels = { [this.#label]: labelValue };
      let total = 0;
      const buckets = Array.from(counts, (count, at): Sample => ({
        suffix: '_bucket',
        labels: { ...labels, le: String(BOUNDS[at] ?? '+Inf') },
        value: (total += count),
      }));
      return [...buckets, { suffix: '_sum', labels, value: sum }, { suffix: '_count', labels, value: total }];
    });
  }
}
