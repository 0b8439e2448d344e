import { readdir } from 'node:fs/promises';
import { join } from 'node:path';

/** A log is signed by one root, so each root epoch has its own. That of the first is in `directory` itself. */
export function logDirectory(directory: string, rootEpoch: number): string {
  return rootEpoch === 0 ? directory : join(directory, `epoch-${rootEpoch}`);
}

/** The folders that have a log, oldest first. */
export async function logDirectories(directory: string): Promise<readonly string[]> {
  const later = (await readdir(directory)).flatMap((name) => /^epoch-([1-9]\d{0,9})$/.exec(name)?.[1] ?? []);
  const found: string[] = [];
  for (const epoch of [0, ...later.map(Number).toSorted((a, b) => a - b)]) {
    const folder = logDirectory(directory, epoch);
    if ((await readdir(folder)).some((name) => name.startsWith('audit-'))) found.push(folder);
  }
  return found;
}
