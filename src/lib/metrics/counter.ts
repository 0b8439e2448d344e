import type { Labels, Metric, Sample } from './metric.ts';

/** Counts events, separately for each combination of labels. */
export class Counter<L extends Labels = Labels> implements Metric {
  readonly name: string;
  readonly help: string;
  readonly type = 'counter';
  readonly #counts = new Map<string, { readonly labels: Labels; value: number }>();

  /** @param known labels shown with 0 before their first event; by default one count without labels */
  constructor(name: string, help: string, known: readonly Labels[] = [{}]) {
    this.name = name;
    this.help = help;
    for (const labels of known) this.#countOf(labels);
  }

  add(labels?: L): void {
    this.#countOf(labels ?? {}).value++;
  }

  get samples(): readonly Sample[] {
    return [...this.#counts.values()];
  }

  #countOf(labels: Labels): { value: number } {
    const key = Object.values(labels).join('\n');
    const known = this.#counts.get(key);
    if (known !== undefined) return known;
    const count = { labels, value: 0 };
    this.#counts.set(key, count);
    return count;
  }
}
