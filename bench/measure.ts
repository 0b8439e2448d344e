import { readFileSync } from 'node:fs';
import autocannon from 'autocannon';
import type { System } from '../src/cli/dev/bring-up.ts';

/** One load run against one server process. */
export interface Target {
  readonly name: string;
  /** Process whose CPU time is measured. */
  readonly pid: number;
  readonly options: autocannon.Options;
}

/** CPU milliseconds a process has used so far: utime and stime of proc(5), 100 ticks a second on Linux. */
export function cpuMillis(pid: number): number {
  const fields = readFileSync(`/proc/${pid}/stat`, 'utf8')
    .replace(/^.*\) /, '')
    .split(' ');
  return (Number(fields[11]) + Number(fields[12])) * 10;
}

/** GetAppKey on RA-TLS connections that stay open. The policy is asked for every call. */
export function appKeyRequest({ kmsUrl, kmsCa, clients: { app } }: System): autocannon.Options {
  return {
    url: `${kmsUrl}/prpc/GetAppKey?json`,
    tlsOptions: { ca: readFileSync(kmsCa), cert: readFileSync(app.cert), key: readFileSync(app.key) },
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: '{"api_version":1,"vm_config":""}',
  };
}

/** Server CPU, milliseconds per request, over a number of requests. @throws Error when one fails */
export async function cpuEach({ name, pid, options }: Target, requests: number): Promise<number> {
  const before = cpuMillis(pid);
  const { non2xx, errors, timeouts } = await autocannon({ ...options, connections: 32, amount: requests });
  if (non2xx + errors + timeouts > 0) throw new Error(`${name}: ${non2xx + errors + timeouts} requests failed`);
  return (cpuMillis(pid) - before) / requests;
}
