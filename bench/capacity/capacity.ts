// `npm run bench -- --capacity`: many applications on one, three and six replicas behind HAProxy.
import { randomBytes } from 'node:crypto';
import type { Application, Workspace } from '../../src/cli/dev/workspace.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { deploy, type Deployment, prepareSite } from './deployment.ts';
import { extrapolate } from './extrapolate.ts';
import { requireHaproxy } from './haproxy.ts';
import { benchLargeFleet } from './large-fleet.ts';
import { type Machine, machinesOf } from './machine.ts';
import { benchRollback } from './rollback.ts';
import { printHead, printRow, USAGE_HEAD, usageCells } from './table.ts';
import { benchTokenCost } from './token-cost.ts';
import { idleUsage } from './usage.ts';

const PARTS = ['rollback', 'tokens', 'machines'];
const MACHINES_PER_APPLICATION = 10;
/** For each token that a replica issues in a round. */
const MACHINES_PER_TOKEN = 125;

export interface CapacityOptions {
  /** None for all. */
  readonly parts: readonly string[];
  readonly machines: number;
  readonly idleSeconds: number;
}

/** Prints the figures. A missed bound or a failed call sets the exit code. */
export async function benchCapacity(
  workspace: Workspace,
  { parts, machines, idleSeconds }: CapacityOptions,
): Promise<void> {
  if (parts.some((part) => !PARTS.includes(part))) throw new Error(`the parts of --capacity are ${PARTS.join(', ')}`);
  requireHaproxy();
  const wants = (part: string): boolean => parts.length === 0 || parts.includes(part);
  const many = Array.from({ length: Math.ceil(machines / MACHINES_PER_APPLICATION) }, newApplication);
  const single = newApplication();
  const site = await prepareSite(workspace, [...many, single]);
  const [distinct, alike] = [machinesOf(site, many), machinesOf(site, [single])];
  process.stdout.write(`${many.length} applications. Each "ms" is CPU time, and the KMS's is that of all replicas.\n`);

  if (wants('rollback'))
    for (const wasDown of [false, true])
      await benchRollback(site, { raised: many, machines: distinct, control: alike(0) }, wasDown);
  if (!wants('tokens') && !wants('machines')) return;
  const deployments = await Promise.all([deploy(site, 1), deploy(site, 3), deploy(site, 6)]);
  if (wants('tokens')) await benchTokenCost(deployments, { distinct, alike }, Math.ceil(machines / MACHINES_PER_TOKEN));
  if (wants('machines'))
    await benchMachines(
      deployments,
      Array.from({ length: machines }, (_, number) => distinct(number)),
      idleSeconds,
    );
  for (const { stop } of deployments) stop();
}

async function benchMachines(
  deployments: readonly [Deployment, Deployment, Deployment],
  machines: readonly Machine[],
  idleSeconds: number,
): Promise<void> {
  const [one, three, six] = deployments;
  // The largest comes first, so that it has collected its garbage when it counts as idle.
  const costs = await benchLargeFleet(six, machines);
  await benchLargeFleet(three, machines);
  await benchLargeFleet(one, machines);
  const idle = await Promise.all([
    idleUsage(one, idleSeconds),
    idleUsage(three, idleSeconds),
    idleUsage(six, idleSeconds),
  ]);
  printHead('an idle second of one replica', USAGE_HEAD);
  for (const [at, usage] of idle.entries())
    printRow(`replicas: ${deployments[at]?.replicas.length}`, usageCells(usage));
  extrapolate(costs, idle[2].replicasMs / (six.replicas.length - 1));
}

function newApplication(): Application {
  return { appId: hex(randomBytes(20)), composeHash: hex(randomBytes(32)) };
}
