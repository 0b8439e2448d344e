import type { Metric, Sample } from './metric.ts';

/** Number and total time of operations, in seconds. */
export class DurationSummary implements Metric {
  readonly name: string;
  readonly help: string;
  readonly type = 'summary';
  #count = 0;
  #ms = 0;

  constructor(name: string, help: string) {
    this.name = name;
    this.help = help;
  }

  /** Adds an operation that took `ms` milliseconds. */
  add(ms: number): void {
    this.#count++;
    this.#ms += ms;
  }

  get samples(): readonly Sample[] {
    return [
      { suffix: '_sum', value: this.#ms / 1000 },
      { suffix: '_count', value: this.#count },
    ];
  }
}
