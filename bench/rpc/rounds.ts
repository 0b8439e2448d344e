import { readdirSync, readFileSync } from 'node:fs';
import { median } from '../median.ts';

/** Makes a number of calls. Rejects when one fails. */
export type Load = (calls: number) => Promise<void>;

export interface Contender {
  /** The server, whose CPU time is measured. */
  readonly pid: number;
  readonly load: Load;
}

/** A figure with the bound that it must keep; null for none. */
export interface Result {
  readonly name: string;
  readonly value: number;
  readonly atMost: number | null;
  /** In place of `atMost`, for a figure that must be high. */
  readonly atLeast?: number;
  readonly detail: string;
  /** Decimal places of the value; 2 unless given. */
  readonly digits?: number;
}

export interface Schedule {
  /** Rounds that do not count. */
  readonly warmUp: number;
  readonly rounds: number;
}

/** The medians of some rounds. */
export interface Rounds<Name extends string> {
  readonly median: (name: Name) => number;
  /** The median of the ratios within each round. */
  readonly ratio: (a: Name, b: Name) => number;
}

/**
 * Measures in short alternating rounds, since the speed of a shared core changes from second to second.
 * @param sides each does one round's work, and returns its cost
 */
export async function inRounds<Name extends string>(
  sides: Readonly<Record<Name, () => Promise<number>>>,
  { warmUp, rounds }: Schedule,
): Promise<Rounds<Name>> {
  const names = Object.keys(sides) as Name[];
  const counted: Record<Name, number>[] = [];
  for (let round = 0; round < warmUp + rounds; round++) {
    const costs = {} as Record<Name, number>;
    for (const name of round % 2 === 0 ? names : names.toReversed()) costs[name] = await sides[name]();
    if (round >= warmUp) counted.push(costs);
  }
  return {
    median: (name) => median(counted.map((costs) => costs[name])),
    ratio: (a, b) => median(counted.map((costs) => costs[a] / costs[b])),
  };
}

/** @returns the median ratio of any two contenders' server CPU per call */
export async function alternate<Name extends string>(
  contenders: Readonly<Record<Name, Contender>>,
  calls: number,
): Promise<(a: Name, b: Name, atMost: number | null) => Result> {
  const sides = Object.entries<Contender>(contenders).map(([name, { pid, load }]) => [
    name,
    async (): Promise<number> => (await cpuDuring([pid], () => load(calls))) / calls,
  ]);
  const rounds = await inRounds<Name>(Object.fromEntries(sides), { warmUp: 5, rounds: 9 });
  return (a, b, atMost) => ({
    name: `${a} : ${b}`,
    value: rounds.ratio(a, b),
    atMost,
    detail: `${rounds.median(a).toFixed(3)} : ${rounds.median(b).toFixed(3)} ms of server CPU per call`,
  });
}

/** Milliseconds of CPU that the processes use until `work` is done. */
export async function cpuDuring(pids: readonly number[], work: () => Promise<unknown>): Promise<number> {
  const total = (): number => pids.reduce((sum, pid) => sum + cpuMs(pid), 0);
  const before = total();
  await work();
  return total() - before;
}

/** CPU time of all threads. The ticks of /proc/<pid>/stat are too coarse for a short round. */
export function cpuMs(pid: number): number {
  return readdirSync(`/proc/${pid}/task`)
    .map((thread) => Number.parseInt(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, 'utf8'), 10) / 1e6)
    .reduce((sum, ms) => sum + ms);
}
