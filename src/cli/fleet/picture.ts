// Gathers all that the judge needs: what the replicas show, and what this workstation has verified.
import { storedLogs } from '../../kms/audit/log-pages.js';
import type { PolicyParts } from '../../kms/policy/file/policy-format.js';
import type { Revision } from '../../kms/policy/revision.js';
import { CommandError } from '../../lib/errors/command-error.js';
import { NoPolicyYet } from '../policy/document.js';
import { loadPolicy } from '../policy/edit.js';
import { type RolledBackApp, rolledBackApps } from './app-epochs.js';
import { type FleetApplications, gatherApplications } from './applications.js';
import { type FleetFile, hasDatabase } from './fleet-file.js';
import { damagedBackups, machinesInLastBackup, rootsInLastBackup, sinceLastBackup } from './last-backup.js';
import { type Leak, readAppLeaks, readLeak } from './leak-file.js';
import { type Machine, outdatedMachines, readMachines, unpinnedProvider } from './machines.js';
import { firstSafeEpoch, leakedVersions } from './past-leaks.js';
import { digestsBefore } from './pending-edits.js';
import { isAdministered, lookAt, type Replica, serves } from './replicas.js';
import type { Run } from './run.js';
import { lacksSaved, logFolder } from './saved-logs.js';
import { newestServed, type Root, trustedRoots } from './trusted-roots.js';

export interface PolicyFile {
  /** Of the file, or the URL of the database. */
  readonly path: string;
  readonly isDatabase: boolean;
  readonly revision: Revision;
  /** The number that a database had before the replicas were asked. Its editors do not wait for this command. */
  readonly numberBefore: number;
  /** True if a KMS that has seen that revision accepts this policy. */
  readonly follows: (seen: Revision) => boolean;
  readonly parts: PolicyParts;
  readonly problems: readonly string[];
  /** Those of the strict reading. */
  readonly mistakes: readonly string[];
  /** A replica shows one of these while this file is in force: that of the strict reading, or that of the lenient one. */
  readonly digests: readonly string[];
  /** The same for the file before the commands' edits that have not been seen in force. */
  readonly earlierDigests: readonly string[];
}

/** An application with the mark of a leak, and what the saved logs show of it. */
export interface MarkedApp {
  readonly appId: string;
  /** The last leaked app epoch; null if it is not known. */
  readonly marked: number | null;
  /** The highest app epoch that has been in force. */
  readonly highest: number;
  /** The versions that a policy file allows. */
  readonly allowed: readonly string[];
  /** The versions that a machine has served before the mark. */
  readonly earlier: readonly { readonly composeHash: string; readonly firstEpoch: number }[];
  readonly served: readonly { readonly composeHash: string; readonly highestAppEpoch: number }[];
  /** The app epochs to which it went back with a confirmation. */
  readonly rollbacks: readonly number[];
}

export interface Picture {
  readonly fleet: FleetFile;
  readonly without: readonly string[];
  readonly otherKmss: readonly string[];
  /** Those that fleet.toml lists, unless they are new or left out. */
  readonly replicas: readonly Replica[];
  /** Those that it no longer lists. */
  readonly leaving: readonly Replica[];
  readonly machines: readonly Machine[];
  readonly retired: readonly Machine[];
  /** The keys of fleet.toml that have changed since each machine was described, by its name. */
  readonly outdated: ReadonlyMap<string, readonly string[]>;
  /** The names of the logs that were saved from each machine, by its name. */
  readonly savedLogs: ReadonlyMap<string, readonly string[]>;
  readonly roots: readonly Root[];
  /** -1 for none. */
  readonly newestServed: number;
  /** All roots before this one have leaked. */
  readonly firstSafeEpoch: number;
  readonly leak: Leak | null;
  readonly appLeaks: ReturnType<typeof readAppLeaks>;
  readonly leakedVersions: readonly string[];
  readonly files: readonly PolicyFile[];
  /** Why the database was not read, so that `files` is empty. */
  readonly unreadDatabase: string | null;
  readonly rolledBackApps: readonly RolledBackApp[];
  readonly rootsInLastBackup: ReturnType<typeof rootsInLastBackup>;
  readonly machinesInLastBackup: ReturnType<typeof machinesInLastBackup>;
  readonly damagedBackups: readonly string[];
  /** Only `status` gathers these, so they hold up no step. */
  readonly markedApps?: readonly MarkedApp[];
  /** The files of `noteIncompleteLogs`. */
  readonly uncheckedLeaks?: readonly string[];
  /** The costly facts, on which no step but an activation depends. */
  readonly details?: {
    /** null until a second root exists. */
    readonly applications: FleetApplications | null;
    readonly sinceLastBackup: ReturnType<typeof sinceLastBackup>;
    readonly unpinnedProviders: readonly string[];
    /** Names of the replicas whose log lacks the last record that was saved from it. */
    readonly cutLogs: readonly string[];
  };
}

export async function observe(run: Run): Promise<Picture> {
  const { fleet, without, otherKmss = [] } = run;
  const leak = readLeak(fleet);
  const before = hasDatabase(fleet) ? await readPolicies(fleet) : null;
  const [replicas, early] = await Promise.all([lookAt(run, 'listed'), leak === null ? lookAt(run, 'leaving') : null]);
  // After a leak the thief may control the machines that leave, so they are asked only if nobody else can be.
  const leaving =
    early ?? (replicas.some((one) => serves(one) && one.policyDigest) ? [] : await lookAt(run, 'leaving'));
  const machines = readMachines(fleet);
  const savedLogs = new Map<string, readonly string[]>();
  for (const { name } of machines) {
    const saved = await storedLogs(logFolder(fleet, name)).catch(() => []);
    savedLogs.set(name, saved.map(({ log }) => log).filter(Boolean));
  }
  const { files, unreadDatabase } = before?.unreadDatabase ? before : await readPolicies(fleet, before?.files[0]);
  return {
    fleet,
    without,
    otherKmss,
    replicas,
    leaving,
    machines,
    retired: readMachines(fleet, 'retired'),
    outdated: outdatedMachines(fleet),
    savedLogs,
    roots: trustedRoots(fleet),
    newestServed: newestServed(fleet),
    firstSafeEpoch: firstSafeEpoch(fleet.directory),
    leak,
    appLeaks: readAppLeaks(fleet),
    leakedVersions: leakedVersions(fleet),
    rolledBackApps: await rolledBackApps(fleet, files[0]?.parts),
    machinesInLastBackup: machinesInLastBackup(fleet),
    rootsInLastBackup: rootsInLastBackup(fleet),
    damagedBackups: damagedBackups(fleet),
    files,
    unreadDatabase,
  };
}

/** The replicas can be judged while the database is down. */
export async function readPolicies(
  fleet: FleetFile,
  before?: PolicyFile,
): Promise<Pick<Picture, 'files' | 'unreadDatabase'>> {
  const read = async (path: string): Promise<PolicyFile> => {
    const policy = await loadPolicy(path);
    const [{ parts, problems }, digests] = [policy.review(), policy.digests()];
    return {
      path,
      isDatabase: hasDatabase(fleet),
      revision: policy.revision,
      numberBefore: before?.revision.number ?? policy.number,
      follows: (seen) => policy.follows(seen),
      parts,
      problems,
      mistakes: policy.mistakes(),
      digests,
      earlierDigests: digestsBefore(fleet, digests),
    };
  };
  try {
    return { files: await Promise.all(fleet.policyFiles.map(read)), unreadDatabase: null };
  } catch (error) {
    if (!(error instanceof CommandError && (error.code === 'UNAVAILABLE' || error instanceof NoPolicyYet))) throw error;
    return { files: [], unreadDatabase: error.message };
  }
}

export async function withDetails(picture: Picture): Promise<Picture> {
  const {
    fleet,
    replicas,
    files: [file],
  } = picture;
  const isRotated = replicas.filter(isAdministered).some(({ port }) => port.roots.length > 1);
  const cutLogs: string[] = [];
  for (const replica of replicas.filter(isAdministered))
    if (await lacksSaved(fleet, replica)) cutLogs.push(replica.name);
  const details = {
    cutLogs,
    applications: isRotated ? await gatherApplications(fleet, replicas, file?.parts.apps ?? null) : null,
    sinceLastBackup: sinceLastBackup(fleet, file?.parts),
    unpinnedProviders: replicas.flatMap((one) => unpinnedProvider(fleet, one)),
  };
  return { ...picture, details };
}
