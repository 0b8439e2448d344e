import { cpuMillis } from '../measure.ts';
import { percentile } from '../median.ts';
import { peakMiB } from '../resident-memory.ts';
import type { Call } from './calls.ts';
import type { Service } from './services.ts';

/** The usual load, and ten times that. */
export const CALLERS = [32, 320] as const;

export interface Figure {
  readonly name: string;
  readonly callers: number;
  /** CPU of all the server's threads for one call. */
  readonly cpuMs: number;
  readonly perSecond: number;
  readonly meanMs: number;
  readonly p99Ms: number;
  /** The most that the server has had since its start. */
  readonly peakMiB: number;
  readonly failures: number;
  readonly perCall: Readonly<Record<string, number>>;
}

/** Each caller makes its next call as soon as the last one is answered. */
export async function measure(
  name: string,
  { pid, counters }: Service,
  calls: readonly Call[],
  callers: number,
): Promise<Figure> {
  const times: number[] = [];
  const failures: unknown[] = [];
  const waiting = calls.values();
  const keepCalling = async (_: unknown, caller: number): Promise<void> => {
    for (const call of waiting) {
      const sent = performance.now();
      await call(caller).then(
        () => times.push(performance.now() - sent),
        (error: unknown) => failures.push(error),
      );
    }
  };
  const totals = Object.entries(counters).map(([unit, read]) => ({ unit, read, before: read() }));
  const [cpu, began] = [cpuMillis(pid), performance.now()];
  await Promise.all(Array.from({ length: callers }, keepCalling));
  if (failures.length > 0) process.stderr.write(`${name}: ${String(failures[0])}\n`);
  return {
    name,
    callers,
    cpuMs: (cpuMillis(pid) - cpu) / times.length,
    perSecond: (1000 * times.length) / (performance.now() - began),
    meanMs: times.reduce((sum, ms) => sum + ms, 0) / times.length,
    p99Ms: percentile(times, 99),
    peakMiB: peakMiB(pid),
    failures: failures.length,
    perCall: Object.fromEntries(totals.map(({ unit, read, before }) => [unit, (read() - before) / times.length])),
  };
}
