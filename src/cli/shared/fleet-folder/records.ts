// A fleet's folder records leaks, app epochs, edits and admin tokens. These are the facts that a thief could
// forge elsewhere, or that a restored replica has forgotten. `recordsOf` reads them, and the other functions write them.
import { hash } from 'node:crypto';
import { existsSync, globSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { keep, keepJson, readKept, readKeptJson } from './disk.ts';
import { appLeakFile, type Folder, policyBeforeActivationFile, reportedLeakFile, secretsFolder } from './paths.ts';

const LEAK = 'leak.json';
const LEAKED_ROOTS = 'leaked-roots.json';
const LEAKED_VERSIONS = 'leaked-versions.json';
const APP_EPOCHS = 'app-epochs.json';

const uncheckedLeakFile = (directory: string, leak: string): string => join(directory, `unchecked-leak-${leak}.json`);

const leakSchema = z.object({
  /** The first safe root epoch. */
  rootEpoch: z.int().min(1),
  /** The names of the machines from before the leak, until they are retired. */
  machines: z.array(z.string()),
  /** The compose hashes that were allowed under the leaked root. */
  versions: z.array(z.string()),
  /** Those of them that the activation takes out of a store. The steps end only when these are barred for good. */
  removed: z.array(z.string()).optional(),
});

const appEpochSchema = z.object({
  appEpoch: z.int(),
  leak: z.object({ appEpoch: z.int(), composeHashes: z.array(z.string()) }).optional(),
  /** The highest app epoch so far. A rollback does not lower it, since its keys may have been served. */
  highest: z.int(),
  /** When `appEpoch` and `leak` were noted, in milliseconds by the replicas' clock. */
  since: z.number(),
  /** The logs and retired machines that existed when the steps after the leak ended. */
  logs: z.array(z.string()).readonly().optional(),
});

/** The record of a prepared root, which its activation reads. */
const preparationSchema = z.object({
  /** The root's public k256 key. */
  root: z.string(),
  /** The applications that have had a stay since it was registered. */
  stayed: z.array(z.string()).default([]),
  /** Replicas that have all held it since that time, in milliseconds by their clock. */
  held: z.object({ by: z.array(z.string()), since: z.number() }).optional(),
});

export type Preparation = z.infer<typeof preparationSchema>;
export type Leak = z.infer<typeof leakSchema>;
export type KnownAppEpoch = z.infer<typeof appEpochSchema>;

export interface OpenAppLeak {
  readonly appId: string;
  /** The app epoch to which the application is being moved. */
  readonly appEpoch: number;
}

/**
 * The token in secrets/admin-<n>.token is sent only to a KMS that proves root epoch n or a later one. Only the fleet's
 * first token and the first one after each leak have such a name. Any further token is in admin-<n>_<count>.token,
 * because the plain name is the sign of a leak.
 */
export interface TokenFile {
  readonly path: string;
  readonly text: string;
  /** SHA-256, hex. */
  readonly hash: string;
  readonly firstEpoch: number;
  /** The count in the file's name; 1 if the name has none. */
  readonly count: number;
}

export interface Records {
  /** The leak of a root, from the first step after it to the last. */
  readonly leak: Leak | null;
  /** True if a command has been told of a leak of the root, and could not record it yet. */
  readonly isLeakReported: boolean;
  /** The applications for which the steps after a leak are under way. */
  readonly appLeaks: readonly OpenAppLeak[];
  /** The paths of the reminders which say that audit logs were incomplete during the steps after a leak. */
  readonly uncheckedLeaks: readonly string[];
  /** The first safe root epoch, once a replica that serves it has shown its leak record; otherwise 0. */
  readonly recordedSafeEpoch: number;
  /** The first root epoch that is not known to have leaked. Every earlier root has leaked. */
  readonly firstSafeEpoch: number;
  /** The compose hashes that were revoked after earlier leaks of the root. */
  readonly leakedVersions: readonly string[];
  /** The app epochs that were last seen in force, by application id. */
  readonly appEpochs: Map<string, KnownAppEpoch>;
  /** The last root that was prepared, which app-epochs.json also records. */
  readonly preparation: Preparation | undefined;
  /** Sorted by root epoch and then by count, so the newest comes last. */
  readonly tokens: readonly TokenFile[];
}

/**
 * The records of a folder. Each field reads its files when it is used. So it is never out of date, and a damaged file
 * stops only a command that needs it, with a CommandError USAGE.
 */
export function recordsOf(fleet: Folder): Records {
  const { directory } = fleet;
  const read = <T>(name: string, schema: z.ZodType<T>): T | null => readKeptJson(join(directory, name), schema);
  return {
    get leak() {
      return read(LEAK, leakSchema);
    },
    get isLeakReported() {
      return existsSync(reportedLeakFile(fleet));
    },
    get appLeaks() {
      return globSync(`leak-${'[0-9a-f]'.repeat(40)}.json`, { cwd: directory }).flatMap((name) => {
        const found = read(name, z.object({ appEpoch: z.int() }));
        return found === null ? [] : { ...found, appId: name.slice('leak-'.length, -'.json'.length) };
      });
    },
    get uncheckedLeaks() {
      return globSync('unchecked-leak-*.json', { cwd: directory }).map((name) => join(directory, name));
    },
    get recordedSafeEpoch() {
      return read(LEAKED_ROOTS, z.object({ firstSafeEpoch: z.int().min(1) }))?.firstSafeEpoch ?? 0;
    },
    get firstSafeEpoch() {
      return Math.max(this.recordedSafeEpoch, epochOfMachinesAfterLeak(directory));
    },
    get leakedVersions() {
      return read(LEAKED_VERSIONS, z.object({ versions: z.array(z.string()) }))?.versions ?? [];
    },
    get appEpochs() {
      const file = read(APP_EPOCHS, z.object({ apps: z.record(z.string(), appEpochSchema) }));
      return new Map(Object.entries(file?.apps ?? {}));
    },
    get preparation() {
      return read(APP_EPOCHS, z.object({ preparation: preparationSchema.optional().catch(undefined) }))?.preparation;
    },
    get tokens() {
      return readTokens(directory);
    },
  };
}

export const tokenHashOf = (text: string): string => hash('sha256', text);

function readTokens(directory: string): TokenFile[] {
  return globSync('secrets/admin-*.token', { cwd: directory })
    .flatMap((name) => {
      const [, epoch, count = '1'] = /admin-(0|[1-9]\d*)(?:_([1-9]\d*))?\.token$/.exec(name) ?? [];
      if (epoch === undefined) return [];
      const path = join(directory, name);
      const text = readKept(path).trim();
      return { path, text, hash: tokenHashOf(text), firstEpoch: Number(epoch), count: Number(count) };
    })
    .toSorted((a, b) => a.firstEpoch - b.firstEpoch || a.count - b.count);
}

/**
 * The first safe root epoch, as the name of an admin token shows it; 0 if none does. The machines after a leak get
 * admin-<epoch>.token, and such a file counts only if a machine's record has its hash. Until the new root exists, and
 * in a folder without leaked-roots.json, nothing else shows that epoch.
 */
function epochOfMachinesAfterLeak(directory: string): number {
  if (globSync('secrets/admin-[1-9]*.token', { cwd: directory }).length === 0) return 0;
  const records = globSync('{machines,retired}/*/machine.json', { cwd: directory }).map((name) =>
    readKept(join(directory, name)),
  );
  const used = readTokens(directory).filter(
    (token) => token.count === 1 && records.some((text) => text.includes(token.hash)),
  );
  return used.at(-1)?.firstEpoch ?? 0;
}

/** Writes one of the JSON files, or removes it if there are no fields. */
function write(path: string, fields: object | null): Promise<void> {
  return fields === null ? rm(path, { force: true }) : keepJson(path, fields);
}

export const saveLeak = ({ directory }: Folder, leak: Leak): Promise<void> => write(join(directory, LEAK), leak);

export const saveLeakReport = (fleet: Folder, isReported: boolean): Promise<void> =>
  write(reportedLeakFile(fleet), isReported ? {} : null);

/** Adds these compose hashes to the versions that have had the leaked keys. It does nothing unless a leak is open. */
export async function addVersionsToLeak(fleet: Folder, versions: readonly string[]): Promise<void> {
  const { leak } = recordsOf(fleet);
  if (leak !== null) await saveLeak(fleet, { ...leak, versions: [...new Set([...leak.versions, ...versions])] });
}

export function addLeakedVersions(fleet: Folder, versions: readonly string[]): Promise<void> {
  const all = new Set([...recordsOf(fleet).leakedVersions, ...versions]);
  return write(join(fleet.directory, LEAKED_VERSIONS), { versions: [...all] });
}

/** Ends the steps after a leak. The versions that had the leaked keys are remembered, so that an old policy is noticed. */
export async function closeLeak(fleet: Folder, versions: readonly string[]): Promise<void> {
  await addLeakedVersions(fleet, versions);
  await saveLeakReport(fleet, false);
  await write(join(fleet.directory, LEAK), null);
}

/** @param text null removes the copy */
export function savePolicyBeforeActivation(fleet: Folder, text: string | null): Promise<void> {
  const path = policyBeforeActivationFile(fleet);
  return text === null ? rm(path, { force: true }) : keep(path, text);
}

/** Records that all roots before this epoch have leaked. Call it only if a replica that serves a safe root says so. */
export async function noteFirstSafeEpoch(fleet: Folder, epoch: number): Promise<void> {
  if (epoch > recordsOf(fleet).recordedSafeEpoch)
    await write(join(fleet.directory, LEAKED_ROOTS), { firstSafeEpoch: epoch });
}

/** @param appEpoch the epoch to which the application is being moved; null once the steps after its leak have ended */
export function saveAppLeak(fleet: Folder, appId: string, appEpoch: number | null): Promise<void> {
  return write(appLeakFile(fleet, appId), appEpoch === null ? null : { appEpoch });
}

/**
 * @param leak "root", or the id of the leaked application
 * @param machines those whose audit logs were incomplete; none removes the reminder
 */
export function saveUncheckedLeak({ directory }: Folder, leak: string, machines: readonly string[]): Promise<void> {
  return write(uncheckedLeakFile(directory, leak), machines.length > 0 ? { machines } : null);
}

/** Takes a machine out of the reminder for the leak of a root, and removes the reminder with its last machine. */
export async function clearUncheckedRootLeak(fleet: Folder, name: string): Promise<void> {
  const file = readKeptJson(uncheckedLeakFile(fleet.directory, 'root'), z.object({ machines: z.array(z.string()) }));
  if (file !== null)
    await saveUncheckedLeak(
      fleet,
      'root',
      file.machines.filter((one) => one !== name),
    );
}

export const hasAppEpochsFile = ({ directory }: Folder): boolean => existsSync(join(directory, APP_EPOCHS));

export function saveAppEpochs(
  fleet: Folder,
  apps: ReadonlyMap<string, KnownAppEpoch>,
  preparation = recordsOf(fleet).preparation,
): Promise<void> {
  return write(join(fleet.directory, APP_EPOCHS), { apps: Object.fromEntries(apps), preparation });
}

export const hideSecretsFromGit = (fleet: Folder): Promise<void> =>
  keep(join(secretsFolder(fleet), '.gitignore'), '*\n');

export async function saveToken(fleet: Folder, text: string, firstEpoch: number, count: number): Promise<TokenFile> {
  const path = join(secretsFolder(fleet), `admin-${firstEpoch}${count === 1 ? '' : `_${count}`}.token`);
  await hideSecretsFromGit(fleet);
  await keep(path, `${text}\n`, 0o600);
  return { path, text, hash: tokenHashOf(text), firstEpoch, count };
}

export const discardToken = ({ path }: TokenFile): Promise<void> => rm(path);

/** Removes the files of every issuer so far, so that nobody publishes a leaked key again. */
export function discardTokenKeys({ directory }: Folder): Promise<void> {
  return rm(join(directory, 'issuer'), { recursive: true, force: true });
}
