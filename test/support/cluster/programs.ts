import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { vi } from 'vitest';

export const inRepository = (path: string): string => join(import.meta.dirname, '../../..', path);

/** Does not block: servers of the test run in this process. */
export async function run(program: string, ...args: string[]): Promise<string> {
  return (await promisify(execFile)(program, args, { maxBuffer: 1 << 28 })).stdout;
}

/** Repeats `check` until it does not throw. */
export function eventually<T>(check: () => T | Promise<T>, timeout = 60_000): Promise<T> {
  return vi.waitFor(check, { timeout, interval: 250 });
}
