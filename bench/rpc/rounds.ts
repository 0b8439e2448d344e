import { readdirSync, readFileSync } from 'node:fs';
import { percentile } from '../median.js';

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

const WARM_UP_ROUNDS = 5;
const ROUNDS = 9;

/**
 * Measures server CPU per call in short alternating rounds, since the speed of a shared core changes from second to
 * second.
 * @returns the median ratio of any two contenders within a round
 */
export async function alternate<Name extends string>(
  contenders: Readonly<Record<Name, Contender>>,
  calls: number,
): Promise<(a: Name, b: Name, atMost: number | null) => Result> {
  const names = Object.keys(contenders) as Name[];
  const rounds: Record<Name, number>[] = [];
  for (let round = 0; round < WARM_UP_ROUNDS + ROUNDS; round++) {
    const ms = {} as Record<Name, number>;
    for (const name of round % 2 === 0 ? names : names.toReversed()) {
      const { pid, load } = contenders[name];
      const before = cpuMs(pid);
      await load(calls);
      ms[name] = (cpuMs(pid) - before) / calls;
    }
    if (round >= WARM_UP_ROUNDS) rounds.push(ms);
  }
  const median = (of: (ms: Record<Name, number>) => number): number => percentile(rounds.map(of), 50);
  return (a, b, atMost) => ({
    name: `${a} : ${b}`,
    value: median((ms) => ms[a] / ms[b]),
    atMost,
    detail: `${median((ms) => ms[a]).toFixed(3)} : ${median((ms) => ms[b]).toFixed(3)} ms of server CPU per call`,
  });
}

/** CPU time of all threads. The ticks of /proc/<pid>/stat are too coarse for a short round. */
export function cpuMs(pid: number): number {
  return readdirSync(`/proc/${pid}/task`)
    .map((thread) => Number.parseInt(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, 'utf8'), 10) / 1e6)
    .reduce((sum, ms) => sum + ms);
}
