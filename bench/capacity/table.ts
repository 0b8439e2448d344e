import type { Usage } from './usage.ts';

export const USAGE_HEAD = ['KMS ms', 'policy ms', 'policy req', 'HAProxy ms'];

export function usageCells({ replicasMs, policyMs, policyRequests, balancerMs }: Usage): string[] {
  return [replicasMs, policyMs, policyRequests, balancerMs].map((value) => value.toFixed(2));
}

export function printRow(name: string, cells: readonly (string | number)[], note = ''): void {
  const line = `${name.padEnd(44)}${cells.map((cell) => String(cell).padStart(12)).join('')}  ${note}`;
  process.stdout.write(`${line.trimEnd()}\n`);
}

export function printHead(name: string, cells: readonly string[], note = ''): void {
  process.stdout.write('\n');
  printRow(name, cells, note);
}
