import { readdir } from 'node:fs/promises';
import { join } from 'node:path';

/** A log is signed by one root, so each root epoch has its own. That of the first is in `directory` itself. */
export function logDirectory(directory: string, rootEpoch: number): string {
  return rootEpoch === 0 ? directory : join(directory, `epoch-${rootEpoch}`);
}

/** The folders that have a log, oldest first. */
export async function logDirectories(directory: string): Promise<readonly string[]> {
  return (await loggedEpochs(directory)).map((epoch) => logDirectory(directory, epoch));
}

/** The root epochs that have a log, in order. */
export async function loggedEpochs(directory: string): Promise<readonly number[]> {
  const later = (await readdir(directory)).flatMap((name) => /^epoch-([1-9]\d{0,9})$/.exec(name)?.[1] ?? []);
  const found: number[] = [];
  for (const epoch of [0, ...later.map(Number).toSorted((a, b) => a - b)])
    if ((await readdir(logDirectory(directory, epoch))).some((name) => name.startsWith('audit-'))) found.push(epoch);
  return found;
}
