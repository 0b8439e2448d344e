import { type Stats, statSync } from 'node:fs';
import type { Log } from '../log/log.ts';

/** Milliseconds of waiting that are worth a warning. */
const STALL_MS = 5_000;

/**
 * stat(2) for a file that a service looks at before each decision. While its disk hangs, the service does nothing at
 * all, so it can name the cause only afterwards.
 * @returns undefined for a missing file
 * @throws the other errors of the system
 */
export function statNamingStalls(path: string, log: Pick<Log, 'warn'>): Stats | undefined {
  const began = performance.now();
  try {
    return statSync(path, { throwIfNoEntry: false });
  } finally {
    const ms = Math.round(performance.now() - began);
    if (ms >= STALL_MS) log.warn({ path, ms }, 'the disk of a file did not respond, and held up all calls');
  }
}
