// The files that record a leak in the fleet's folder. leak.json exists from the first step after the leak of a root to
// the last. It holds the facts that a thief could forge elsewhere.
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

/** True while a leaked root is being replaced, which lasts until leak.json names no old machine any more. */
export const isReplacingRoot = (leak: Leak | null): boolean => leak !== null && leak.machines.length > 0;

/**
 * The command to advise in place of `apply` or `backup`. Both refuse while a leaked root is being replaced, and the
 * steps after the leak then do their work.
 */
export const commandDuring = (leak: Leak | null, usual: string): string => (isReplacingRoot(leak) ? AFTER_LEAK : usual);

export const leakFile = (fleet: FleetFile): string => join(fleet.directory, 'leak.json');
/**
 * The path of a copy of the policy from before the new root was activated. The copy exists until that root's first
 * backup.
 */
export const policyBeforeActivationFile = (fleet: FleetFile): string => join(fleet.directory, 'leak-policy.json');
export const readLeak = (fleet: FleetFile): Leak | null => readKeptJson(leakFile(fleet), leakSchema);

/**
 * Adds these compose hashes to those in leak.json, which have had the leaked keys. It does nothing if that file does
 * not exist.
 */
export async function addVersionsToLeak(fleet: FleetFile, versions: readonly string[]): Promise<void> {
  const leak = readLeak(fleet);
  if (leak !== null)
    await keepJson(leakFile(fleet), { ...leak, versions: [...new Set([...leak.versions, ...versions])] });
}

/** The path of the file that exists while the steps after the leak of this application are under way. */
export const appLeakFile = (fleet: FleetFile, appId: string): string => join(fleet.directory, `leak-${appId}.json`);

export interface OpenAppLeak {
  readonly appId: string;
  /** The app epoch to which the application is being moved. */
  readonly appEpoch: number;
}

/** The applications for which the steps after a leak are under way, as their files leak-<application id>.json show. */
export function readAppLeaks(fleet: FleetFile): OpenAppLeak[] {
  return globSync(`leak-${'[0-9a-f]'.repeat(40)}.json`, { cwd: fleet.directory }).flatMap((name) => {
    const found = readKeptJson(join(fleet.directory, name), z.object({ appEpoch: z.int() }));
    return found === null ? [] : { ...found, appId: name.slice('leak-'.length, -'.json'.length) };
  });
}

/**
 * Writes a reminder file if this run has warned of incomplete audit logs, and otherwise removes that file. With
 * incomplete logs, only the operator knows all versions from before the leak. The operator checks them, and then
 * deletes the file.
 * @param leak "root", or the id of the leaked application
 */
export async function noteIncompleteLogs({ fleet, warnings = [] }: Run, leak: string): Promise<void> {
  const incomplete = warnings.filter(({ code }) => code === 'LOG_INCOMPLETE');
  const machines = [...new Set(incomplete.map(({ subject }) => subject))];
  const path = join(fleet.directory, `unchecked-leak-${leak}.json`);
  if (machines.length > 0) await keepJson(path, { machines });
  else await rm(path, { force: true });
}

/** The paths of the reminder files which say that audit logs were incomplete during the steps after a leak. */
export const uncheckedLeaks = ({ directory }: FleetFile): string[] =>
  globSync('unchecked-leak-*.json', { cwd: directory }).map((name) => join(directory, name));

/** Ends the steps after a leak. The versions that had the leaked keys are remembered, so that an old policy is noticed. */
export async function closeLeak(fleet: FleetFile, versions: readonly string[]): Promise<void> {
  await noteLeakedVersions(fleet.directory, versions);
  await rm(leakFile(fleet));
}

/** Stops the other commands while a leaked root is replaced, since they would hand the new root to the old machines. */
export function assertNoOpenLeak(fleet: FleetFile): void {
  if (!isReplacingRoot(readLeak(fleet))) return;
  const text = `the leaked root is being replaced: go on with \`${AFTER_LEAK}\``;
  throw stoppedAt('LEAK_OPEN', '', text, AFTER_LEAK);
}
