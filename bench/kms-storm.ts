// `npm run bench -- --boot-storm`: fleets of unknown machines boot at once, and ask one KMS for their keys.
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { bringUp, type RunningSystem } from '../src/cli/dev/bring-up.ts';
import { supervise } from '../src/cli/dev/child.ts';
import { freePort } from '../src/cli/dev/free-port.ts';
import { tlsClient } from '../src/cli/dev/http.ts';
import type { Workspace } from '../src/cli/dev/workspace.ts';
import { fleet, type Pair } from './fleet.ts';
import { installedPackage } from './installed-package.ts';
import { cpuMillis } from './measure.ts';
import { percentile } from './median.ts';
import { probed, spread } from './probed.ts';
import { residentMiB } from './resident-memory.ts';
import { print } from './rpc/comparisons.ts';
import { CHECKOUT, Servers } from './rpc/servers.ts';
import type { Orders, Outcome } from './storm-client.ts';

/** Compiling costs a fresh KMS more than 300 machines do, which would make any large storm look cheap. */
const WARM_UP_STORMS = 8;
/** The speed of a shared core drifts, so small storms are measured on both sides of the large one. */
const STORMS_EACH_SIDE = 3;
const MAX_RATIO = 1.1;
const HEALTH = { ms: 10, timesIdle: 10 };
/** Closing the connections and collecting their garbage belong to a storm's cost. */
const SETTLE_MS = 300;

/** Runs a storm of new machines. `around` gets a function that begins it, once the machines are ready. */
type Storm = <T>(machines: number, around: (begin: () => Promise<Outcome>) => Promise<T>) => Promise<T>;

/**
 * Prints the figures. A missed bound sets the exit code.
 * @param machines in the large storm; a small one has a tenth of them
 * @throws Error when a machine does not get its keys
 */
export async function benchKmsStorm(
  workspace: Workspace,
  { machines, idleSeconds }: { readonly machines: number; readonly idleSeconds: number },
): Promise<void> {
  const log = openSync(join(workspace.directory, 'log'), 'w');
  const running = await bringUp(workspace, () => undefined, log, { withAgent: false }).finally(() => closeSync(log));
  const tempCa = await temporaryCa(running).finally(() => running.stop());
  const { system } = running;
  const servers = new Servers(workspace.directory);
  try {
    const { pid, url } = await servers.kmsOf(system, await installedPackage(CHECKOUT, workspace.directory));
    const ca = readFileSync(system.kmsCa, 'utf8');
    const storm: Storm = (count, around) =>
      withMachines({ url, ca, identities: fleet(workspace, system, count, tempCa) }, around);
    process.stdout.write(
      'boot storms: machines that the KMS has never seen ask for their keys, each on a new connection\n',
    );
    await costs(storm, pid, [Math.ceil(machines / 10), machines]);
    const port = await freePort(0);
    await servers.idleHttps(port, system.kmsKeys);
    await health(storm, [`GET ${url}/health`, `GET https://localhost:${port}/`], machines, idleSeconds);
  } finally {
    servers.stop();
  }
}

/** No probe runs during these storms, because its calls would count as the machines' cost. */
async function costs(storm: Storm, kms: number, [few, many]: readonly [number, number]): Promise<void> {
  const msEach = (machines: number): Promise<number> =>
    storm(machines, async (begin) => {
      const [before, from] = [cpuMillis(kms), performance.now()];
      const outcome = await begin();
      if (machines === many) report(outcome, performance.now() - from, `; ${residentMiB(kms).toFixed(0)} MiB after`);
      await delay(SETTLE_MS);
      return (cpuMillis(kms) - before) / machines;
    });
  const small = async (storms: number): Promise<number[]> => {
    const each: number[] = [];
    while (each.length < storms) each.push(await msEach(few));
    return each;
  };
  const list = (each: readonly number[]): string => each.map((ms) => ms.toFixed(2)).join(', ');
  process.stdout.write(`  ms of CPU for each of ${few} machines, warming up: ${list(await small(WARM_UP_STORMS))}\n`);
  const [before, large, after] = [await small(STORMS_EACH_SIDE), await msEach(many), await small(STORMS_EACH_SIDE)];
  // A median cannot be raised by one small storm that pays for the garbage of the large one.
  const typical = [...before, ...after].toSorted((a, b) => a - b)[STORMS_EACH_SIDE - 1] ?? Number.NaN;
  print({
    name: `CPU for each machine, ${many} : ${few}`,
    value: large / typical,
    atMost: MAX_RATIO,
    detail: `${large.toFixed(2)} : ${typical.toFixed(2)} ms; small storms before ${list(before)}, after ${list(after)}`,
  });
}

/** @param targets the KMS, and a server with nothing to do, whose delays are those of the probe and of the machine */
async function health(storm: Storm, targets: readonly string[], machines: number, idleSeconds: number): Promise<void> {
  const [idle = []] = (await probed(targets, () => delay(idleSeconds * 1000))).answers;
  const { result, tookMs, answers } = await storm(machines, (begin) => probed(targets, begin));
  const [busy = [], control = []] = answers;
  report(result, tookMs, '');
  process.stdout.write(`  /health when idle, ${spread(idle)}\n  an idle server during the storm, ${spread(control)}\n`);
  print({
    name: `ms of /health during a storm of ${machines}, p99`,
    value: percentile(busy, 99),
    atMost: Math.max(HEALTH.ms, Math.floor(HEALTH.timesIdle * percentile(idle, 99))),
    detail: spread(busy),
  });
}

function report({ served, failures }: Outcome, tookMs: number, more: string): void {
  const reasons = [...new Set(failures)].map(
    (reason) => `    ${failures.filter((each) => each === reason).length} times ${reason}\n`,
  );
  process.stdout.write(
    `  all ${served} got their keys in ${(tookMs / 1000).toFixed(1)} s, ${failures.length} attempts failed${more}\n${reasons.join('')}`,
  );
}

async function withMachines<T>(orders: Orders, around: (begin: () => Promise<Outcome>) => Promise<T>): Promise<T> {
  const child = fork(new URL('storm-client.js', import.meta.url));
  const client = supervise('the client of the storm', child);
  const ask = async (message: Orders | 'begin'): Promise<unknown> => {
    child.send(message);
    return (await Promise.race([once(child, 'message'), client.failed]))[0];
  };
  try {
    await ask(orders);
    return await around(async () => {
      const outcome = (await ask('begin')) as Outcome;
      const left = orders.identities.length - outcome.served;
      if (left > 0) throw new Error(`${left} machines got no keys; the last failure: ${outcome.failures.at(-1)}`);
      return outcome;
    });
  } finally {
    await client.stop(SETTLE_MS);
  }
}

/** The temporary CA of the KMS, which signs client certificates; its key is public by design. */
export async function temporaryCa({ system }: RunningSystem): Promise<Pair> {
  const client = tlsClient(system.kmsUrl, system.kmsCa, null);
  const answer = (await client.post('/prpc/GetTempCaCert?json', {})).json();
  await client.close();
  return { cert: String(answer['temp_ca_cert']), key: String(answer['temp_ca_key']) };
}
