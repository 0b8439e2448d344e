// app-epochs.json has the app epochs and leak marks that the commands have seen in force. The replicas know them too,
// but a restored one has forgotten, and a lost one cannot be asked.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { z } from 'zod';
import type { PolicyParts } from '../../kms/policy/file/policy-format.js';
import type { FleetFile } from './fleet-file.js';
import { appEpochsInBackups } from './last-backup.js';
import { keepJson, readKeptJson } from './run.js';
import { savedRollbacks } from './saved-logs.js';

const entrySchema = z.object({
  appEpoch: z.int(),
  leak: z.object({ appEpoch: z.int(), composeHashes: z.array(z.string()) }).optional(),
  /** A rollback does not lower it, since its keys may have been served. */
  highest: z.int(),
  /** When the first two were noted, in milliseconds by the replicas' clock. */
  since: z.number(),
  /** The logs and retired machines that existed when the steps after the leak ended. */
  logs: z.array(z.string()).optional(),
});

type Entry = z.infer<typeof entrySchema>;
type InForce = Pick<Entry, 'appEpoch' | 'leak'>;

const appEpochsFile = ({ directory }: FleetFile): string => join(directory, 'app-epochs.json');

/** Without the file, as in a folder of release 0.4, the backups stand in for it. */
export function knownAppEpochs(fleet: FleetFile): Map<string, Entry> {
  const file = readKeptJson(appEpochsFile(fleet), z.object({ apps: z.record(z.string(), entrySchema) }));
  const known = new Map(Object.entries(file?.apps ?? {}));
  for (const [appId, appEpoch] of file === null ? appEpochsInBackups(fleet) : [])
    known.set(appId, { appEpoch, highest: Math.max(appEpoch, known.get(appId)?.highest ?? 0), since: 0 });
  return known;
}

export function epochsInPolicy(apps: PolicyParts['apps'] | undefined): [string, InForce][] {
  return [...(apps ?? [])].flatMap(([appId, entry]): [string, InForce][] =>
    typeof entry === 'string' ? [] : [[appId, { appEpoch: entry.currentAppEpoch, leak: entry.leak }]],
  );
}

/** Call it only for what is in force, and has not gone back. @param clockAhead of the replicas, in milliseconds */
export async function noteAppEpochs(
  fleet: FleetFile,
  inForce: readonly (readonly [string, InForce])[],
  clockAhead = 0,
): Promise<void> {
  const known = knownAppEpochs(fleet);
  const changed = inForce.filter(([appId, { appEpoch, leak }]) => {
    const before = known.get(appId);
    return appEpoch !== (before?.appEpoch ?? 0) || !isDeepStrictEqual(leak, before?.leak);
  });
  for (const [appId, now] of changed) {
    const highest = Math.max(now.appEpoch, known.get(appId)?.highest ?? 0);
    known.set(appId, { ...now, highest, since: Date.now() + clockAhead });
  }
  const path = appEpochsFile(fleet);
  if (changed.length > 0 || !existsSync(path)) await keepJson(path, { apps: Object.fromEntries(known) });
}

export async function noteLogsAfterLeak(fleet: FleetFile, appId: string, logs: readonly string[]): Promise<void> {
  const apps = [...knownAppEpochs(fleet)].map(([id, entry]) => [id, id === appId ? { ...entry, logs } : entry]);
  await keepJson(appEpochsFile(fleet), { apps: Object.fromEntries(apps) });
}

export interface RolledBackApp extends Entry {
  readonly appId: string;
}

/** The record of each application whose entry in the policy file has gone back, unless a saved log shows that this was confirmed. */
export async function rolledBackApps(fleet: FleetFile, policy: PolicyParts | undefined): Promise<RolledBackApp[]> {
  const known = knownAppEpochs(fleet);
  if (policy === undefined || known.size === 0) return [];
  const inFile = epochsInPolicy(policy.apps);
  const behind = new Map(inFile.filter(([appId, now]) => isBehind(now, known.get(appId))));
  if (behind.size > 0)
    for (const { appId, to, time } of await savedRollbacks(fleet))
      if (time >= (known.get(appId)?.since ?? Infinity) && behind.get(appId)?.appEpoch === to) behind.delete(appId);
  return [...known].flatMap(([appId, entry]) => {
    const now = behind.get(appId);
    return now === undefined ? [] : { ...entry, appId, highest: Math.max(entry.highest, now.appEpoch) };
  });
}

function isBehind(now: InForce, { appEpoch, leak }: InForce = { appEpoch: 0 }): boolean {
  const hasMark =
    leak === undefined ||
    (leak.appEpoch <= (now.leak?.appEpoch ?? -1) &&
      leak.composeHashes.every((hash) => now.leak?.composeHashes.includes(hash)));
  return now.appEpoch < appEpoch || !hasMark;
}
