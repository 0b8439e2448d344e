// Every machine boots and gets a token, through the balancer.
import { Recent } from '../../src/lib/async/recent.ts';
import { peakMiB } from '../resident-memory.ts';
import type { Deployment } from './deployment.ts';
import type { Machine } from './machine.ts';
import { printHead, printRow, USAGE_HEAD, usageCells } from './table.ts';
import { callAll, CALLERS_PER_REPLICA, type Usage, usageBy, usageOf } from './usage.ts';

/** A public read is the same for every machine, so only this part of them make it. */
const READERS = 0.1;
/** A KMS accepts a challenge for two minutes. */
const CHALLENGE_MS = 20_000;

interface Cost extends Usage {
  readonly logBytes: number;
}

export type Costs = Readonly<Record<'boot' | 'token' | 'bundle', Cost>>;

/** Prints the figures. A failed call sets the exit code. */
export async function benchLargeFleet(deployment: Deployment, machines: readonly Machine[]): Promise<Costs> {
  const { replicas, balancer, policyPid } = deployment;
  const { port } = balancer;
  const readers = machines.slice(0, Math.ceil(machines.length * READERS));
  const read = (method: Parameters<Machine['read']>[1]): Promise<Cost> =>
    measure(deployment, method, readers, (machine) => machine.read(port, method));
  const challenge = new Recent(() => (machines[0] as Machine).read(port, 'GetIdentityBundle'), {
    maxAgeMs: CHALLENGE_MS,
  });

  const head = [...USAGE_HEAD, 'log bytes', 'a second', 'failed'];
  printHead(`${machines.length} machines, replicas: ${replicas.length}`, head, '% of the log at each replica');
  const key = await measure(deployment, 'GetAppKey, bound', machines, (machine) => machine.getAppKey(port));
  const tempCa = await read('GetTempCaCert');
  const issue = await measure(deployment, 'IssueJwtSvid', machines, async (machine) =>
    machine.issueToken(port, await challenge.get()),
  );
  const bundle = await read('GetIdentityBundle');
  const [boot, token] = [sum(tempCa, key), sum(bundle, issue)];
  printRow('a boot: GetTempCaCert and GetAppKey', costCells(boot));
  printRow('a token: GetIdentityBundle and IssueJwtSvid', costCells(token));
  const peak = (...pids: number[]): number => Math.round(Math.max(...pids.map(peakMiB)));
  const peaks = [peak(...replicas.map(({ pid }) => pid)), peak(policyPid), '', peak(balancer.pid)];
  printRow('peak MiB of one process', peaks, `maxconn ${await balancer.info('Maxconn')}`);
  return { boot, token, bundle };
}

async function measure(
  deployment: Deployment,
  name: string,
  machines: readonly Machine[],
  call: (machine: Machine) => Promise<unknown>,
): Promise<Cost> {
  const { replicas } = deployment;
  const failures: unknown[] = [];
  const before = replicas.map((replica) => replica.logBytes());
  const usage = await usageOf(deployment, machines.length, () =>
    callAll(machines, CALLERS_PER_REPLICA * replicas.length, (machine) =>
      call(machine).catch((error: unknown) => failures.push(error)),
    ),
  );
  const written = replicas.map((replica, at) => replica.logBytes() - (before[at] ?? 0));
  const total = written.reduce((all, bytes) => all + bytes);
  const cost = { ...usage, logBytes: total / machines.length };
  const spread = total === 0 ? '' : written.map((bytes) => ((100 * bytes) / total).toFixed(1)).join(' ');
  printRow(`${machines.length} × ${name}`, [...costCells(cost), failures.length], spread);
  if (failures.length > 0) {
    process.stderr.write(`${name}: ${String(failures[0])}\n`);
    process.exitCode = 1;
  }
  return cost;
}

function sum(a: Cost, b: Cost): Cost {
  return { ...usageBy((name) => a[name] + b[name]), logBytes: a.logBytes + b.logBytes };
}

function costCells(cost: Cost): (string | number)[] {
  return [...usageCells(cost), Math.round(cost.logBytes), Math.round(1000 / cost.elapsedMs)];
}
