/** One case to measure: `work` gets the result of `prepare`, whose time is not counted. */
export interface Case {
  readonly prepare: () => unknown;
  readonly work: (input: never) => unknown;
  /** Number of repetitions in each round. */
  readonly inARow?: number;
}

const ROUNDS = 120;
const IN_A_ROW = 12;

export interface Medians<Name extends string> {
  /** Milliseconds of CPU time by case. */
  readonly ms: Readonly<Record<Name, number>>;
  /** Cost of `a` relative to `b`: the median over all rounds. */
  readonly ratio: (a: Name, b: Name) => number;
}

/**
 * Medians of the CPU time of each case. CPU time, unlike elapsed time, does not grow when other processes run. The
 * speed of a shared core changes by half from one second to the next, so cases are compared within a round, and rounds
 * are many and short. Each case runs a few times in a row, so that most runs find their data in the processor's caches.
 * The first half of the rounds is warm-up: code that runs this rarely is optimised late.
 */
export function medians<Name extends string>(cases: Readonly<Record<Name, Case>>): Medians<Name> {
  const names = Object.keys(cases) as Name[];
  const rounds = Array.from({ length: ROUNDS }, () => eachOf(names, (name) => timesInARow(cases[name]))).slice(
    ROUNDS / 2,
  );
  const typical = rounds.map((round) => eachOf(names, (name) => percentile(round[name], 50)));
  return {
    ms: eachOf(names, (name) =>
      percentile(
        rounds.flatMap((round) => round[name]),
        50,
      ),
    ),
    ratio: (a, b) =>
      percentile(
        typical.map((round) => round[a] / round[b]),
        50,
      ),
  };
}

function eachOf<Name extends string, T>(names: readonly Name[], value: (name: Name) => T): Readonly<Record<Name, T>> {
  return Object.fromEntries(names.map((name) => [name, value(name)])) as Record<Name, T>;
}

export function timesInARow({ prepare, work, inARow = IN_A_ROW }: Case): number[] {
  return Array.from({ length: inARow }, () => cpuMs(work as (input: unknown) => unknown, prepare()));
}

function cpuMs(work: (input: unknown) => unknown, input: unknown): number {
  const from = process.cpuUsage();
  work(input);
  const { user, system } = process.cpuUsage(from);
  return (user + system) / 1000;
}

export function percentile(times: readonly number[], of: number): number {
  const sorted = [...times].sort((a, b) => a - b);
  return sorted[Math.min(sorted.length - 1, Math.floor((sorted.length * of) / 100))] ?? Number.NaN;
}

/** Of an even number of values it is the mean of the middle two, so that a ratio favours neither side. */
export function median(values: readonly number[]): number {
  const sorted = values.toSorted((a, b) => a - b);
  const [lower = Number.NaN, upper = lower] = sorted.slice((sorted.length - 1) >> 1, (sorted.length >> 1) + 1);
  return (lower + upper) / 2;
}
