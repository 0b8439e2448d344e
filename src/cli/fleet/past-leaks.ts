// The records of earlier leaks of the root, in a fleet's folder. The `dstack policy` commands read them too.
import { globSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { keepJson, readKept, readKeptJson } from './run.js';
import { tokenFiles } from './token-files.js';

const rootsFile = (directory: string): string => join(directory, 'leaked-roots.json');
const versionsFile = (directory: string): string => join(directory, 'leaked-versions.json');

/** The first safe root epoch according to leaked-roots.json; 0 without that file. */
export const recordedSafeEpoch = (directory: string): number =>
  readKeptJson(rootsFile(directory), z.object({ firstSafeEpoch: z.int().min(1) }))?.firstSafeEpoch ?? 0;

/**
 * The first root epoch that is not known to have leaked. Every earlier root has leaked, so it is 0 if there was no
 * leak.
 */
export function firstSafeEpoch(directory: string): number {
  return Math.max(recordedSafeEpoch(directory), epochOfMachinesAfterLeak(directory));
}

/**
 * The first safe root epoch, as the name of an admin token shows it; 0 if none does. The machines after a leak get
 * admin-<epoch>.token, and such a file counts only if a machine's record has its hash. Until the new root exists, and
 * in a folder of dstack-node 0.5, nothing else shows that epoch.
 */
function epochOfMachinesAfterLeak(directory: string): number {
  if (globSync('secrets/admin-[1-9]*.token', { cwd: directory }).length === 0) return 0;
  const records = globSync('{machines,retired}/*/machine.json', { cwd: directory }).map((name) =>
    readKept(join(directory, name)),
  );
  const used = tokenFiles(directory).filter(
    ({ hash, count }) => count === 1 && records.some((text) => text.includes(hash)),
  );
  return used.at(-1)?.firstEpoch ?? 0;
}

/** Records that all roots before this epoch have leaked. Call it only if a replica that serves a safe root says so. */
export async function noteFirstSafeEpoch(directory: string, epoch: number): Promise<void> {
  if (epoch > recordedSafeEpoch(directory)) await keepJson(rootsFile(directory), { firstSafeEpoch: epoch });
}

/** The compose hashes that were revoked after earlier leaks of the root. */
export function leakedVersions({ directory }: { readonly directory: string }): readonly string[] {
  return readKeptJson(versionsFile(directory), z.object({ versions: z.array(z.string()) }))?.versions ?? [];
}

export function noteLeakedVersions(directory: string, versions: readonly string[]): Promise<void> {
  return keepJson(versionsFile(directory), { versions: [...new Set([...leakedVersions({ directory }), ...versions])] });
}
