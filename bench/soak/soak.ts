// `npm run bench -- --soak`: three replicas and their agents under steady and cancelled calls, reloads, outages and a rotation.
import { globSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type { Workspace } from '../../src/cli/dev/workspace.ts';
import { backupFleet, rotateFleet } from '../../src/cli/fleet/commands.ts';
import { editPolicy } from '../../src/cli/policy/edit.ts';
import { logDirectories } from '../../src/kms/audit/epoch-logs.ts';
import { verifyLog } from '../../src/kms/audit/verify-log.ts';
import { valueAt } from '../../src/lib/config/merge.ts';
import { messageChain } from '../../src/lib/errors/base.ts';
import { median } from '../median.ts';
import { residentMiB } from '../resident-memory.ts';
import { print } from '../rpc/comparisons.ts';
import { Servers } from '../rpc/servers.ts';
import { type Caller, callersOf } from './callers.ts';
import { budgetsInUse } from './cancellations.ts';
import { type SoakedServices, startServices } from './services.ts';

const MAX_GROWTH = 1.1;
/** Each fifth of the run has two cycles, and so the same outages. */
const CYCLES = 10;
const SAMPLES_IN_A_CYCLE = 40;
const ROTATION_CYCLE = 4;
const MEASURES: Readonly<Record<string, (pid: number) => number>> = {
  MiB: residentMiB,
  descriptors: (pid) => readdirSync(`/proc/${pid}/fd`).length,
};

class Tally {
  isOver = false;
  /** The end of the last outage of the policy service; Infinity during one. */
  policyAwayUntil = 0;
  calls = 0;
  duringOutages = 0;
  wrongKeys = 0;
  readonly failures: string[] = [];
  readonly keys = new Map<string, unknown>();
  readonly releases = new Set<string>();

  async keepCalling({ name, perSecond, needsPolicy, call }: Caller): Promise<void> {
    while (!this.isOver) {
      const [began, pause] = [performance.now(), delay(1000 / perSecond)];
      this.calls++;
      try {
        const { key, release } = await call();
        if (release !== undefined) this.releases.add(serialForm(release));
        if (key !== undefined) this.#compare(...key);
      } catch (error) {
        if (needsPolicy && began < this.policyAwayUntil) this.duringOutages++;
        else
          this.failures.push(
            `${name}, ${(began - this.policyAwayUntil).toFixed(0)} ms after an outage: ${messageChain(error)}`,
          );
      }
      await pause;
    }
  }

  #compare(name: string, value: unknown): void {
    if (!this.keys.has(name)) this.keys.set(name, value);
    if (!/^[0-9a-f]{64}$/.test(String(value)) || this.keys.get(name) !== value) this.wrongKeys++;
  }
}

/** Node prints a serial number without its leading zeros. */
const serialForm = (id: unknown): string => String(id).replace(/^0+/, '');

/** Prints the figures. A missed bound sets the exit code. */
export async function benchSoak(workspace: Workspace, seconds: number): Promise<void> {
  const [servers, tally] = [new Servers(workspace.directory), new Tally()];
  try {
    const services = await startServices(workspace, servers);
    const processes = [
      ...services.replicas,
      ...services.agents.map(({ pid }, at) => ({ name: `agent ${at + 1}`, pid })),
    ];
    const series = Object.entries(MEASURES).flatMap(([unit, measure]) =>
      processes.map(({ name, pid }) => ({
        name: `${unit} of ${name}`,
        read: () => measure(pid),
        samples: new Array<number>(),
      })),
    );
    const traffic = (await callersOf(workspace, services)).map((caller) => tally.keepCalling(caller));
    const cycleMs = (seconds * 1000) / CYCLES;
    for (let cycle = 0; cycle < CYCLES; cycle++) {
      const sample = async (): Promise<void> => {
        for (let taken = 0; taken < SAMPLES_IN_A_CYCLE; taken++) {
          await delay(cycleMs / SAMPLES_IN_A_CYCLE);
          for (const { samples, read } of series) samples.push(read());
        }
      };
      await Promise.all([sample(), disturb(services, tally, cycle, cycleMs)]);
    }
    tally.isOver = true;
    await Promise.all(traffic);
    for (const { name, samples } of series) printGrowth(name, samples);
    await printCounts(services, tally);
  } finally {
    tally.isOver = true;
    servers.stop();
  }
}

const fleetOf = ({ system }: SoakedServices) => ({ file: join(system.directory, 'fleet.toml'), without: [] });

/** The PCCS is away for every second cycle, and the policy service for a tenth of each. */
async function disturb(services: SoakedServices, tally: Tally, cycle: number, cycleMs: number): Promise<void> {
  const { system, replicas, agents, pccs, withoutPolicy } = services;
  pccs.isAway = cycle % 2 === 1;
  await editPolicy(system.policyFile, (policy) => policy.add(['osImages'], String(cycle).padStart(64, 'e')));
  for (const { pid } of [...replicas, ...agents]) process.kill(pid, 'SIGHUP');
  if (cycle === ROTATION_CYCLE) {
    await rotateFleet(fleetOf(services), () => undefined);
    const { status = 0, text } = await rotateFleet({ ...fleetOf(services), activate: true }, () => undefined);
    if (status !== 0) throw new Error(text.join('\n'));
  }
  await delay(cycleMs / 2);
  tally.policyAwayUntil = Infinity;
  await withoutPolicy(cycle % 2 === 0 ? 'hanging' : 'killed', delay(cycleMs / 10));
  tally.policyAwayUntil = performance.now();
}

function printGrowth(name: string, samples: readonly number[]): void {
  const size = samples.length / 5;
  const fifths = [0, 1, 2, 3, 4].map((at) => median(samples.slice(at * size, (at + 1) * size)));
  print({
    name: `${name}, last fifth : second`,
    value: Number(fifths[4]) / Number(fifths[1]),
    atMost: MAX_GROWTH,
    detail: `medians ${fifths.map((one) => one.toFixed(0)).join(', ')}; highest ${Math.max(...samples).toFixed(0)}`,
  });
}

async function printCounts(services: SoakedServices, tally: Tally): Promise<void> {
  const { calls, duringOutages, wrongKeys, failures, keys, releases } = tally;
  const { answered, dropped } = services.pccs.requests;
  const count = (name: string, value: number, detail: string): void => print({ name, value, atMost: 0, detail });
  count('wrong keys', wrongKeys + keys.size - new Set(keys.values()).size, `${keys.size} names`);
  count(
    'failed calls while the policy was there',
    failures.length,
    `of ${calls}; ${duringOutages} more failed without it`,
  );
  for (const failure of failures.slice(0, 20)) process.stdout.write(`  ${failure}\n`);
  process.stdout.write(`The PCCS answered ${answered} requests, and dropped ${dropped}.\n`);
  const inUse = await budgetsInUse(services);
  count('budgets still in use', inUse.length, inUse.join('; ') || 'of calls, streams and body bytes');
  const ids = await recorded(services);
  count('releases without a record', [...releases].filter((id) => !ids.has(id)).length, `of ${releases.size}`);
}

/** The backup has each replica sign its logs, and verifies them under the fleet's roots. */
async function recorded(services: SoakedServices): Promise<ReadonlySet<string>> {
  await backupFleet(fleetOf(services), () => undefined);
  const ids = new Set<string>();
  const onSigned = (record: object): void =>
    void ids.add(
      serialForm(valueAt(record, 'certificate.serial') ?? valueAt(record, 'token.id') ?? valueAt(record, 'instanceId')),
    );
  for (const copy of globSync(join(services.system.directory, 'audit/*')))
    for (const directory of await logDirectories(copy))
      await verifyLog({ directory, root: null, checkpoints: [], isPartial: false, onSigned });
  return ids;
}
