// Housekeeping of a directory in which a cache keeps one file for each entry.
import { readdir, stat, unlink, mkdir } from 'node:fs/promises';
import { join, dirname } from 'node:path';
import { DurableFiles, isTemporary, type StepObserver } from '../../lib/files/durable-files.ts';
import { unlessAbsent } from '../../lib/files/read-file.ts';

/** Milliseconds after which a temporary file counts as left by a crashed process. */
const ABANDONED_MS = 600_000;

/** @param most names examined, so that a directory configured by mistake costs little */
export async function namesIn(directory: string, most: number): Promise<readonly string[]> {
  return ((await unlessAbsent(readdir(directory))) ?? []).slice(0, most);
}

/** Collateral is public, and a service must be able to read what another user has imported. */
export async function writeCacheFile(path: string, content: string, observe?: StepObserver): Promise<void> {
  await mkdir(dirname(path), { recursive: true, mode: 0o700 });
  await new DurableFiles(observe, { ignoresUmask: true }).replace(path, content, 0o644);
}

export async function removeAbandoned(directory: string, names: readonly string[]): Promise<void> {
  for (const name of names.filter(isTemporary)) {
    const path = join(directory, name);
    if (Date.now() - (await changedMs(path, Number.MAX_SAFE_INTEGER)) > ABANDONED_MS) await unlessAbsent(unlink(path));
  }
}

/** Removes all but the `kept` newest of these files. */
export async function dropOldest(directory: string, names: readonly string[], kept: number): Promise<void> {
  if (names.length <= kept) return;
  const dated = await Promise.all(names.map(async (name) => ({ name, at: await changedMs(join(directory, name), 0) })));
  for (const { name } of dated.toSorted((a, b) => b.at - a.at).slice(kept))
    await unlessAbsent(unlink(join(directory, name)));
}

async function changedMs(path: string, ifGone: number): Promise<number> {
  return (await stat(path).catch(() => null))?.mtimeMs ?? ifGone;
}
