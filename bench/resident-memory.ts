import { readFileSync } from 'node:fs';

export const residentMiB = (pid: number): number => statusMiB(pid, 'VmRSS');

/** The kernel's own record of the highest resident memory, which no sampling can miss. */
export const peakMiB = (pid: number): number => statusMiB(pid, 'VmHWM');

function statusMiB(pid: number, field: string): number {
  const [, kibibytes] = new RegExp(`^${field}:\\s+(\\d+)`, 'm').exec(readFileSync(`/proc/${pid}/status`, 'utf8')) ?? [];
  return Number(kibibytes) / 1024;
}
