// Loads a deployment, and reads what its processes have used meanwhile.
import { setTimeout as delay } from 'node:timers/promises';
import { cpuMs } from '../rpc/rounds.ts';
import type { Deployment } from './deployment.ts';

/** Concurrent calls share syncs of the log and requests to the policy, so a replica has as many in a fleet of any size. */
export const CALLERS_PER_REPLICA = 8;

export interface Usage {
  /** CPU of all threads of all replicas, whatever they did. */
  readonly replicasMs: number;
  readonly policyMs: number;
  readonly balancerMs: number;
  readonly policyRequests: number;
  readonly elapsedMs: number;
}

/** @returns what was used during `work`, divided by `count` */
export async function usageOf(deployment: Deployment, count: number, work: () => Promise<unknown>): Promise<Usage> {
  const read = await startMeter(deployment);
  await work();
  return read(count);
}

export async function startMeter(deployment: Deployment): Promise<(count: number) => Promise<Usage>> {
  const before = await totals(deployment);
  return async (count) => {
    const after = await totals(deployment);
    return usageBy((name) => (after[name] - before[name]) / count);
  };
}

/** For each replica and second. */
export function idleUsage(deployment: Deployment, seconds: number): Promise<Usage> {
  return usageOf(deployment, seconds * deployment.replicas.length, () => delay(seconds * 1000));
}

export function usageBy(value: (name: keyof Usage) => number): Usage {
  return {
    replicasMs: value('replicasMs'),
    policyMs: value('policyMs'),
    balancerMs: value('balancerMs'),
    policyRequests: value('policyRequests'),
    elapsedMs: value('elapsedMs'),
  };
}

async function totals({ replicas, policyPid, balancer, policyRequests }: Deployment): Promise<Usage> {
  return {
    policyRequests: await policyRequests(),
    replicasMs: replicas.reduce((sum, { pid }) => sum + cpuMs(pid), 0),
    policyMs: cpuMs(policyPid),
    balancerMs: cpuMs(balancer.pid),
    elapsedMs: performance.now(),
  };
}

/** Each caller takes the next item as soon as its last call has ended. */
export async function callAll<T>(
  items: readonly T[],
  callers: number,
  call: (item: T) => Promise<unknown>,
): Promise<void> {
  const waiting = items.values();
  const keepCalling = async (): Promise<void> => {
    for (const item of waiting) await call(item);
  };
  await Promise.all(Array.from({ length: callers }, keepCalling));
}
