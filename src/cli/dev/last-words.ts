import { readFileSync } from 'node:fs';

/** The last line that a service wrote for people: the reason why it ended. Its log lines are JSON. */
export function lastWords(logFile: string): string | null {
  const lines = readFileSync(logFile, 'utf8').trimEnd().split('\n');
  return lines.findLast((line) => line.startsWith('dstack: '))?.slice('dstack: '.length) ?? null;
}
