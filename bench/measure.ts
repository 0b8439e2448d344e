import { readFileSync } from 'node:fs';
import autocannon from 'autocannon';

/** One load run against one server process. */
export interface Target {
  readonly name: string;
  /** Process whose CPU time is measured. */
  readonly pid: number;
  readonly options: autocannon.Options;
}

export interface Figure {
  readonly name: string;
  readonly perSecond: number;
  /** Server CPU, user and system, milliseconds per request. */
  readonly cpuMs: number;
  readonly failures: number;
}

/** CPU milliseconds a process has used so far: utime and stime of proc(5), 100 ticks a second on Linux. */
export function cpuMillis(pid: number): number {
  const fields = readFileSync(`/proc/${pid}/stat`, 'utf8')
    .replace(/^.*\) /, '')
    .split(' ');
  return (Number(fields[11]) + Number(fields[12])) * 10;
}

/**
 * Loads a target with 32 connections for `seconds`, after a warm-up of a second. Only ratios between figures of one run
 * are comparable across machines.
 */
export async function measure(target: Target, seconds: number): Promise<Figure> {
  await load(target.options, 1);
  const before = cpuMillis(target.pid);
  const result = await load(target.options, seconds);
  const cpu = cpuMillis(target.pid) - before;
  const requests = result.requests.total;
  return {
    name: target.name,
    perSecond: requests / seconds,
    cpuMs: requests === 0 ? Number.NaN : cpu / requests,
    failures: result.non2xx + result.errors + result.timeouts,
  };
}

/** Server CPU, milliseconds per request, over a number of requests. @throws Error when one fails */
export async function cpuEach({ name, pid, options }: Target, requests: number): Promise<number> {
  const before = cpuMillis(pid);
  const { non2xx, errors, timeouts } = await run({ ...options, amount: requests });
  if (non2xx + errors + timeouts > 0) throw new Error(`${name}: ${non2xx + errors + timeouts} requests failed`);
  return (cpuMillis(pid) - before) / requests;
}

function load(options: autocannon.Options, seconds: number): Promise<autocannon.Result> {
  return run({ ...options, duration: seconds });
}

function run(options: autocannon.Options): Promise<autocannon.Result> {
  return new Promise((resolve, reject) => {
    autocannon({ connections: 32, ...options }, (error: Error | null, result) =>
      error === null ? resolve(result) : reject(error),
    );
  });
}
