// `npm run bench -- --overload`: whether the agent serves ten times the usual callers fairly, and at its usual rate.
import type { Workspace } from '../../src/cli/dev/workspace.ts';
import { installedPackage } from '../installed-package.ts';
import { median } from '../median.ts';
import { print } from '../rpc/comparisons.ts';
import { CHECKOUT, Servers } from '../rpc/servers.ts';
import { CALLERS, type Figure, measure } from './load.ts';
import { agentStarter, type Service } from './services.ts';

const [USUAL, CROWD] = CALLERS;
const ROUNDS = 5;
const TLS_KEY = 'GetTlsKey with evidence';
const MAX_SPREAD = 3;
const MIN_RATE = 0.8;
const NO_DEARER = 1.1;

/** The figures of one agent, by round. */
type Rounds = readonly (readonly Figure[])[];

/** @param against another built checkout, whose agent gets each load right after ours */
export async function benchOverload(workspace: Workspace, against: string | null, seconds: number): Promise<void> {
  const servers = new Servers(workspace.directory);
  try {
    const agents: Service[] = [];
    for (const checkout of against === null ? [CHECKOUT] : [CHECKOUT, against]) {
      const installed = await installedPackage(checkout, workspace.directory);
      const start = (name: string, config: string) => servers.dstack(installed, [name, '-c', config]);
      agents.push(await agentStarter(workspace.directory)({ isOurs: true, start }));
    }
    // This round warms the agents up.
    await round(agents, seconds);
    const rounds: Figure[][][] = [];
    while (rounds.length < ROUNDS) rounds.push(await round(agents, seconds));
    const [ours = [], other = null] = agents.map((_, side) => rounds.map((sides) => sides[side] ?? []));
    printFairness(ours, other);
    if (other !== null) printCost(ours, other);
  } finally {
    servers.stop();
  }
}

/** Every kind of call at both loads, in the order of the figures for sizing. @returns the figures of each agent */
async function round(agents: readonly Service[], seconds: number): Promise<Figure[][]> {
  const sides = agents.map((agent) => ({ agent, figures: [] as Figure[] }));
  for (const callers of CALLERS)
    for (const name of Object.keys(agents[0]?.calls ?? {}))
      for (const { agent, figures } of sides) {
        const kind = agent.calls[name];
        if (kind === undefined) continue;
        figures.push(await measure(name, agent, await kind.prepare(Math.ceil(kind.perSecond * seconds)), callers));
      }
  return sides.map(({ figures }) => figures);
}

function printFairness(ours: Rounds, other: Rounds | null): void {
  const beside = (value: (rounds: Rounds) => number): string => (other ? `the other: ${value(other).toFixed(2)}` : '');
  for (const name of ['Sign', 'GetKey, new names']) {
    const spread = (rounds: Rounds): number =>
      medianRatio(column(rounds, name, CROWD, 'p99Ms'), column(rounds, name, CROWD, 'meanMs'));
    print({ name: `${name}, ${CROWD}: p99 : mean`, value: spread(ours), atMost: MAX_SPREAD, detail: beside(spread) });
  }
  const rate = (rounds: Rounds): number =>
    medianRatio(column(rounds, TLS_KEY, CROWD, 'perSecond'), column(rounds, TLS_KEY, USUAL, 'perSecond'));
  const name = `GetTlsKey answered a second, ${CROWD} : ${USUAL}`;
  print({ name, value: rate(ours), atMost: null, atLeast: MIN_RATE, detail: beside(rate) });
  const failed = (rounds: Rounds): number => rounds.flat().reduce((sum, { failures }) => sum + failures, 0);
  print({ name: 'failed calls', value: failed(ours), atMost: 0, detail: beside(failed), digits: 0 });
}

function printCost(ours: Rounds, other: Rounds): void {
  for (const { name, callers } of ours[0] ?? []) {
    const ourMs = column(ours, name, callers, 'cpuMs');
    const otherMs = column(other, name, callers, 'cpuMs');
    const detail = `${median(ourMs).toFixed(3)} : ${median(otherMs).toFixed(3)} ms`;
    print({ name: `CPU of ${name}, ${callers}`, value: medianRatio(ourMs, otherMs), atMost: NO_DEARER, detail });
  }
  const peak = (rounds: Rounds): number => Math.max(...rounds.flat().map(({ peakMiB }) => peakMiB));
  const detail = `${peak(ours).toFixed(0)} : ${peak(other).toFixed(0)} MiB`;
  print({ name: 'peak memory', value: peak(ours) / peak(other), atMost: NO_DEARER, detail });
}

/** One figure of one load, from each round. */
function column(
  rounds: Rounds,
  name: string,
  callers: number,
  of: 'cpuMs' | 'meanMs' | 'p99Ms' | 'perSecond',
): number[] {
  return rounds.map((figures) => figures.find((one) => one.name === name && one.callers === callers)?.[of] ?? NaN);
}

function medianRatio(values: readonly number[], divisors: readonly number[]): number {
  return median(values.map((value, at) => value / (divisors[at] ?? NaN)));
}
