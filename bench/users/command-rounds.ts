// Rounds of commands, which have a peak of memory beside their CPU time.
import { join } from 'node:path';
import { median } from '../median.ts';
import { print } from '../rpc/comparisons.ts';
import { inRounds, type Rounds, type Schedule } from '../rpc/rounds.ts';
import type { Bench } from './bench.ts';
import { type Cost, costOfNode } from './command.ts';

/** The large input is this many times the small one, and so may cost this many times as much. */
export const GROWTH = 10;

export interface CommandRounds<Name extends string> {
  readonly cpu: Rounds<Name>;
  readonly peakMiB: (name: Name) => number;
}

/** Runs `dstack` of an installed package in that folder, and demands that exit status. */
export const costOfDstack = (
  installed: string,
  args: readonly string[],
  directory: string,
  status = 0,
): Promise<Cost> => costOfNode([join(installed, 'bin/dstack.mjs'), ...args], directory, { status });

/** A command starts cold each time, and is slow. */
export const scheduleOfCommands = ({ schedule }: Bench): Schedule => ({
  warmUp: 0,
  rounds: Math.min(3, schedule.rounds),
});

export async function commandRounds<Name extends string>(
  sides: Readonly<Record<Name, () => Promise<Cost>>>,
  schedule: Schedule,
): Promise<CommandRounds<Name>> {
  const peaks = new Map<string, number[]>();
  const timed = Object.entries<() => Promise<Cost>>(sides).map(([name, run]) => [
    name,
    async (): Promise<number> => {
      const { cpuMs, peakMiB } = await run();
      peaks.set(name, [...(peaks.get(name) ?? []), peakMiB]);
      return cpuMs;
    },
  ]);
  const cpu = await inRounds<Name>(Object.fromEntries(timed), schedule);
  return { cpu, peakMiB: (name) => median(peaks.get(name) ?? []) };
}

export function printGrowth(name: string, cpu: Rounds<'small' | 'large'>): void {
  const detail = `${cpu.median('large').toFixed(0)} : ${cpu.median('small').toFixed(0)} ms of CPU`;
  print({ name: `${name}, large : small`, value: cpu.ratio('large', 'small'), atMost: GROWTH, detail });
}
