// leak.json exists from the first step after a leak to the last. It holds the facts that a thief could forge elsewhere.
import { globSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { stoppedAt } from './finding.js';
import type { FleetFile } from './fleet-file.js';
import { noteLeakedVersions } from './past-leaks.js';
import { keepJson, readKeptJson, type Run } from './run.js';

const leakSchema = z.object({
  /** The first safe root epoch. */
  rootEpoch: z.int().min(1),
  /** The names of the machines from before the leak, until they are retired. */
  machines: z.array(z.string()),
  /** The compose hashes that were allowed under the leaked root. */
  versions: z.array(z.string()),
});

export type Leak = z.infer<typeof leakSchema>;

export const AFTER_LEAK = 'dstack fleet rotate --leaked';

export const leakFile = (fleet: FleetFile): string => join(fleet.directory, 'leak.json');
/** This copy of the policy exists from the activation of the new root until that root's first backup. */
export const policyBeforeActivation = (fleet: FleetFile): string => join(fleet.directory, 'leak-policy.json');
export const readLeak = (fleet: FleetFile): Leak | null => readKeptJson(leakFile(fleet), leakSchema);

/** Adds to the versions that have had the leaked keys. */
export async function noteVersions(fleet: FleetFile, versions: readonly string[]): Promise<void> {
  const leak = readLeak(fleet);
  if (leak !== null)
    await keepJson(leakFile(fleet), { ...leak, versions: [...new Set([...leak.versions, ...versions])] });
}

/** This file exists while the steps after the leak of an application are under way. */
export const appLeakFile = (fleet: FleetFile, appId: string): string => join(fleet.directory, `leak-${appId}.json`);

export interface OpenAppLeak {
  readonly appId: string;
  /** The app epoch to which the application is being moved. */
  readonly appEpoch: number;
}

export function readAppLeaks(fleet: FleetFile): OpenAppLeak[] {
  return globSync(`leak-${'[0-9a-f]'.repeat(40)}.json`, { cwd: fleet.directory }).flatMap((name) => {
    const found = readKeptJson(join(fleet.directory, name), z.object({ appEpoch: z.int() }));
    return found === null ? [] : { ...found, appId: name.slice('leak-'.length, -'.json'.length) };
  });
}

/**
 * If this run has found incomplete logs, only the operator knows all versions from before the leak. A file then reminds
 * them to check, and they delete it afterwards.
 * @param leak "root", or the id of the leaked application
 */
export async function noteIncompleteLogs({ fleet, warnings = [] }: Run, leak: string): Promise<void> {
  const incomplete = warnings.filter(({ code }) => code === 'LOG_INCOMPLETE');
  const machines = [...new Set(incomplete.map(({ subject }) => subject))];
  const path = join(fleet.directory, `unchecked-leak-${leak}.json`);
  if (machines.length > 0) await keepJson(path, { machines });
  else await rm(path, { force: true });
}

export const uncheckedLeaks = ({ directory }: FleetFile): string[] =>
  globSync('unchecked-leak-*.json', { cwd: directory }).map((name) => join(directory, name));

/** Ends the steps after a leak. The versions that had the leaked keys are remembered, so that an old policy is noticed. */
export async function closeLeak(fleet: FleetFile, versions: readonly string[]): Promise<void> {
  await noteLeakedVersions(fleet.directory, versions);
  await rm(leakFile(fleet));
}

/** Stops the other commands while a leaked root is replaced, since they would hand the new root to the old machines. */
export function assertNoOpenLeak(fleet: FleetFile): void {
  if (!readLeak(fleet)?.machines.length) return;
  const text = `the leaked root is being replaced: go on with \`${AFTER_LEAK}\``;
  throw stoppedAt('LEAK_OPEN', '', text, AFTER_LEAK);
}
