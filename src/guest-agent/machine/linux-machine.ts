import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import type { Machine } from '../machine.js';
import { readNetwork } from './network-statistics.js';
import { readSystem } from './system-statistics.js';

const run = promisify(execFile);

export interface LinuxMachineOptions {
  /** Mount points whose space is reported. */
  readonly dataDisks: readonly string[];
  readonly environment: Readonly<Record<string, string | undefined>>;
}

/** This machine: statistics from the kernel, work done by systemd. */
export function linuxMachine({ dataDisks, environment }: LinuxMachineOptions): Machine {
  const { PATH } = environment;
  return {
    readSystem: () => readSystem(dataDisks),
    readNetwork: () => readNetwork(PATH),
    powerOff: async () => void (await run('systemctl', ['poweroff'], { env: { PATH } })),
  };
}
