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
  /** The first safe one. */
  rootEpoch: z.int().min(1),
  /** Names of the machines from before, until they are retired. */
  machines: z.array(z.string()),
  /** The compose hashes that were allowed under the leaked root. */
  versions: z.array(z.string()),
});

export type Leak = z.infer<typeof leakSchema>;

export const AFTER_LEAK = 'dstack fleet rotate --leaked';

export const leakFile = (fleet: FleetFile): string => join(fleet.directory, 'leak.json');
export const readLeak = (fleet: FleetFile): Leak | null => readKeptJson(leakFile(fleet), leakSchema);

export async function noteVersions(fleet: FleetFile, versions: readonly string[]): Promise<void> {
  const leak = readLeak(fleet);
  if (leak !== null)
    await keepJson(leakFile(fleet), { ...leak, versions: [...new Set([...leak.versions, ...versions])] });
}

/** This file exists while the steps after the leak of an application are under way. */
export const appLeakFile = (fleet: FleetFile, appId: string): string => join(fleet.directory, `leak-${appId}.json`);

export function readAppLeaks(fleet: FleetFile): { readonly appId: string; readonly appEpoch: number }[] {
  return globSync(`leak-${'[0-9a-f]'.repeat(40)}.json`, { cwd: fleet.directory }).flatMap((name) => {
    const found = readKeptJson(join(fleet.directory, name), z.object({ appEpoch: z.int() }));
    return found === null ? [] : { ...found, appId: name.slice('leak-'.length, -'.json'.length) };
  });
}

/** Where logs were incomplete, only the operator knows all earlier versions. They delete this file once they have checked. */
export async function noteIncompleteLogs({ fleet, warnings = [] }: Run, leak: string): Promise<void> {
  const machines = [...new Set(warnings.flatMap(({ code, subject }) => (code === 'LOG_INCOMPLETE' ? subject : [])))];
  const path = join(fleet.directory, `unchecked-leak-${leak}.json`);
  await (machines.length > 0 ? keepJson(path, { machines }) : rm(path, { force: true }));
}

export const uncheckedLeaks = ({ directory }: FleetFile): string[] =>
  globSync('unchecked-leak-*.json', { cwd: directory }).map((name) => join(directory, name));

export async function closeLeak(fleet: FleetFile, versions: readonly string[]): Promise<void> {
  await noteLeakedVersions(fleet.directory, versions);
  await rm(leakFile(fleet));
}

/** The other commands would hand roots to the machines from before. */
export function assertNoOpenLeak(fleet: FleetFile): void {
  if (!readLeak(fleet)?.machines.length) return;
  const text = `the leaked root is being replaced: go on with \`${AFTER_LEAK}\``;
  throw stoppedAt('LEAK_OPEN', '', text, AFTER_LEAK);
}
