import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import type { Machine } from '../machine.ts';
import { readNetwork } from './network-statistics.ts';
import { readSystem } from './system-statistics.ts';

const run = promisify(execFile);

/**
 * This machine: statistics from the kernel, work done by systemd.
 * @param dataDisks mount points whose space is reported
 */
export function linuxMachine(dataDisks: readonly string[], searchPath: string | undefined): Machine {
  return {
    readSystem: () => readSystem(dataDisks),
    readNetwork: () => readNetwork(searchPath),
    powerOff: async () => void (await run('systemctl', ['poweroff'], { env: { PATH: searchPath } })),
  };
}
